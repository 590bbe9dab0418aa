package replay

import (
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

const keepsBoth = causal.KeepsDeadline | causal.KeepsMetadata

// saveWith increments the counter that h holds. The metadata is the deadline as text.
func (c *testCluster) saveWith(node int, h held, expiresMs uint64, flags causal.WriteFlags) held {
	w := c.write(h, increment(h.value, 0))
	w.Flags |= flags
	w.Value.ExpiresMs = expiresMs
	w.Value.Metadata = []causal.Field{{Name: "deadline", Value: fmt.Sprint(expiresMs)}}
	return c.mustSend(node, w)
}

func TestKeptAttributesHaveNoSay(t *testing.T) {
	const never, soon, late = 0, 5000, 9000
	for name, test := range map[string]struct {
		// The key has the deadline old. One side sets soon, and the other writes old with these flags.
		old      uint64
		flags    causal.WriteFlags
		deadline uint64
		metadata uint64
	}{
		"kept":            {never, keepsBoth, soon, soon},
		"kept and later":  {late, keepsBoth, soon, soon},
		"only metadata":   {never, causal.KeepsMetadata, never, soon},
		"only deadline":   {never, causal.KeepsDeadline, soon, never},
		"a plain put":     {never, 0, never, never},
		"renewed default": {late, causal.RenewsDeadline | causal.KeepsMetadata, late, soon},
	} {
		for _, otherNode := range []int{0, 1} {
			for _, writes := range []int{1, 40} {
				t.Run(fmt.Sprintf("%s/n%d/%d", name, otherNode, writes), func(t *testing.T) {
					c := startMergingAt(t, 0)
					c.saveWith(0, c.read(0), test.old, 0)
					c.heal()
					other := c.read(otherNode)
					c.saveWith(0, c.read(0), soon, 0)
					for range writes - 1 {
						c.saveWith(0, c.read(0), soon, keepsBoth)
					}
					c.saveWith(otherNode, other, test.old, test.flags)
					c.heal()
					s, err := c.replayer(0).Merge()
					assert.OK(t, err)
					wantEqual(t, s.Value.ExpiresMs, test.deadline)
					wantEqual(t, s.Value.Metadata[0].Value, fmt.Sprint(test.metadata))
				})
			}
		}
	}
}

// A put without a deadline is stored twice. One client reads one attempt and sets a deadline, while another reads both
// and keeps what it finds.
func TestSecondAttemptDoesNotSetDeadlineAgain(t *testing.T) {
	for name, keeperNode := range map[string]int{"in the queue": 0, "in a read": 1} {
		t.Run(name, func(t *testing.T) {
			c := startMergingAt(t, 0)
			c.options.MaxSiblings = 1
			twice := c.read(0)
			c.saveWith(0, twice, 0, 0)
			c.saveWith(1, twice, 0, 0)
			c.join(1, 0)
			keeper := c.read(1)
			c.saveWith(0, c.read(0), 5000, 0)
			c.saveWith(keeperNode, keeper, 0, keepsBoth)
			c.heal()
			s, err := c.replayer(0).Merge()
			assert.OK(t, err)
			wantEqual(t, s.Value.ExpiresMs, 5000)
			wantEqual(t, s.Value.Metadata[0].Value, "5000")
		})
	}
}

// A version that the log lacks makes the queue wait for all other replicas.
func TestConcurrentDeadlinesLookUpOnlyStoredVersions(t *testing.T) {
	for name, flags := range map[string][2]causal.WriteFlags{
		"renewals":                  {causal.RenewsDeadline | causal.KeepsMetadata, causal.RenewsDeadline | causal.KeepsMetadata},
		"updates with a TTL":        {causal.KeepsMetadata, causal.KeepsMetadata},
		"updates with metadata":     {causal.KeepsDeadline, causal.KeepsDeadline},
		"a keeper after a long TTL": {0, keepsBoth},
	} {
		t.Run(name, func(t *testing.T) {
			c := startMergingAt(t, 0)
			c.options.MaxSiblings = 1
			first, second, third := c.read(0), c.read(0), c.read(0)
			c.saveWith(0, first, 9000, flags[0])
			c.saveWith(0, second, 5000, flags[1])
			c.saveWith(0, third, 7000, flags[0])
			for d := range c.log.asked.All() {
				if _, ok := c.log.versions[d]; !ok {
					t.Errorf("the log was asked for %v", d)
				}
			}
		})
	}
}

// On a busy key, a client shortens the deadline that it has set itself, without a read in between.
func TestDetachedPutSetsDeadline(t *testing.T) {
	c := startMergingAt(t, 0)
	c.options.MaxSiblings = 1
	mine := c.read(0)
	c.saveWith(0, c.read(0), 0, keepsBoth)
	c.saveWith(0, c.saveWith(0, mine, 9000, 0), 5000, 0)
	wantEqual(t, c.objects[0].Deadlines().LastMs, 5000)
}

func TestLastRequestSetsDeadline(t *testing.T) {
	const never, soon, read, late, later = 0, 5000, 7000, 9000, 11000
	for name, test := range map[string]struct{ read, first, second, want uint64 }{
		"a trial after a payment":              {never, never, soon, soon},
		"a payment after a trial":              {never, soon, never, never},
		"a shorter deadline":                   {read, late, soon, soon},
		"a renewal after a longer one":         {read, later, late, later},
		"a renewal after the end of expiry":    {read, never, late, never},
		"a renewal after a shorter deadline":   {read, soon, late, late},
		"the same deadline after a longer one": {read, late, read, late},
	} {
		for where, secondNode := range map[string]int{"in the queue": 0, "in a read": 1} {
			t.Run(name+"/"+where, func(t *testing.T) {
				c := startMergingAt(t, 0)
				c.saveWith(0, c.read(0), test.read, 0)
				c.heal()
				first, second := c.read(0), c.read(secondNode)
				c.saveWith(0, first, test.first, 0)
				c.saveWith(secondNode, second, test.second, 0)
				c.saveWith(0, c.read(0), c.current(0).ExpiresMs, keepsBoth)
				c.heal()
				wantEqual(t, c.current(0).ExpiresMs, test.want)
				wantEqual(t, c.current(0).Metadata[0].Value, fmt.Sprint(test.second))
			})
		}
	}
}

func (c *testCluster) current(node int) causal.Value {
	c.t.Helper()
	s, err := c.replayer(node).Merge()
	assert.OK(c.t, err)
	return s.Value
}

// The other side has not learned of the deadline. Its put is too late, and must not expire with the value that it has read.
func TestPutAfterDeadlineOfOtherSide(t *testing.T) {
	c := startMergingAt(t, 10)
	c.saveWith(0, c.read(0), 5000, 0)
	c.seconds, c.ttl = 6, 60
	c.saveWith(1, c.read(1), 0, keepsBoth)
	c.heal()
	c.want(0, 1)
	c.wantMark(0, InexactDelete)
	wantEqual(t, c.current(0).ExpiresMs, c.deadline())
}
