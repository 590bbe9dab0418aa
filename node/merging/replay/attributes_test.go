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
	w.Flags = flags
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
					c := startAt7(t, 0)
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
			c := startAt7(t, 0)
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
			c := startAt7(t, 0)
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
	c := startAt7(t, 0)
	c.options.MaxSiblings = 1
	mine := c.read(0)
	c.saveWith(0, c.read(0), 0, keepsBoth)
	c.saveWith(0, c.saveWith(0, mine, 9000, 0), 5000, 0)
	wantEqual(t, c.objects[0].Deadlines().LastMs, 5000)
}

// A write without a deadline has won over one with a deadline. A third client has read only the first, and sets
// another deadline.
func TestOverwrittenDeadlineDoesNotWinAgain(t *testing.T) {
	for name, test := range map[string]struct {
		// thirdNode is 1 if the third write meets the others only in a read.
		thirdNode int
		flags     causal.WriteFlags
	}{
		"in the queue": {0, 0},
		"in a read":    {1, causal.KeepsMetadata},
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt7(t, 0)
			c.options.MaxSiblings = 1
			second := c.read(0)
			c.saveWith(0, c.read(0), 0, 0)
			c.heal()
			third := c.read(test.thirdNode)
			c.saveWith(0, second, 9000, test.flags)
			c.saveWith(test.thirdNode, third, 5000, test.flags)
			c.heal()
			s, err := c.replayer(0).Merge()
			assert.OK(t, err)
			wantEqual(t, s.Value.ExpiresMs, 9000)
		})
	}
}

// As above, but the write without a deadline is stored twice, and the third client has read only one attempt.
func TestSecondAttemptOfOverwrittenDeadlineDoesNotWin(t *testing.T) {
	for name, thirdNode := range map[string]int{"in the queue": 1, "in a read": 0} {
		t.Run(name, func(t *testing.T) {
			c := startAt7(t, 0)
			c.options.MaxSiblings = 1
			twice, second := c.read(0), c.read(0)
			c.saveWith(0, twice, 0, 0)
			c.saveWith(1, twice, 0, 0)
			third := c.read(0)
			c.join(1, 0)
			c.saveWith(1, second, 9000, 0)
			c.checkpoint(1)
			c.saveWith(thirdNode, third, 5000, 0)
			c.heal()
			s, err := c.replayer(0).Merge()
			assert.OK(t, err)
			wantEqual(t, s.Value.ExpiresMs, 9000)
		})
	}
}

// As above, but both attempts and the write that has overwritten one of them are on the same side.
func TestSecondAttemptBehindCheckpointDoesNotWin(t *testing.T) {
	for name, lastNode := range map[string]int{"in the queue": 0, "in a read": 1} {
		t.Run(name, func(t *testing.T) {
			c := startAt7(t, 0)
			c.options.MaxSiblings = 1
			twice, concurrent := c.read(0), c.read(2)
			c.saveWith(0, twice, 0, 0)
			c.saveWith(1, twice, 0, 0)
			c.saveWith(0, c.read(0), 5000, 0)
			c.saveWith(2, concurrent, 9000, 0)
			last := c.read(2)
			c.join(0, 1)
			c.join(0, 2)
			c.checkpoint(0)
			c.saveWith(lastNode, last, 3000, 0)
			c.heal()
			s, err := c.replayer(0).Merge()
			assert.OK(t, err)
			wantEqual(t, s.Value.ExpiresMs, 5000)
		})
	}
}

// A checkpoint has two writes, and each of them is overwritten by another side.
func TestCheckpointOverwrittenByTwoSidesHasNoSay(t *testing.T) {
	for name, isRetried := range map[string]bool{"one attempt": false, "two attempts": true} {
		t.Run(name, func(t *testing.T) {
			c := startAt7(t, 0)
			c.options.MaxSiblings = 1
			permanent, late := c.read(2), c.read(1)
			c.saveWith(2, permanent, 0, 0)
			c.saveWith(1, late, 9000, 0)
			c.join(0, 1)
			if isRetried {
				c.saveWith(1, permanent, 0, 0)
			} else {
				c.join(1, 2)
				c.checkpoint(1)
			}
			c.saveWith(2, c.read(2), 3000, 0)
			c.saveWith(0, c.read(0), 5000, 0)
			c.heal()
			s, err := c.replayer(0).Merge()
			assert.OK(t, err)
			wantEqual(t, s.Value.ExpiresMs, 5000)
		})
	}
}

// Two operations with a TTL are retried on each other's nodes, so each retry overwrites the other's first attempt. A
// third client has read neither of them.
func TestCrossedRetriesKeepTheirSay(t *testing.T) {
	for name, lastNode := range map[string]int{"in the queue": 0, "in a read": 2} {
		for _, hasOtherSetter := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/%t", name, hasOtherSetter), func(t *testing.T) {
				c := startAt7(t, 0)
				c.options.MaxSiblings = 1
				other, last := c.read(0), c.read(2)
				for node, keys := range [][]string{{"x", "y"}, {"y", "x"}} {
					for _, key := range keys {
						op := incrementOperation(key, 0)
						op.Apply = func(v causal.Value) (causal.Value, error) {
							return causal.Value{Bytes: increment(v.Bytes, 0), ExpiresMs: 9000}, nil
						}
						assert.OK(t, c.update(node, op))
					}
				}
				c.join(0, 1)
				if hasOtherSetter {
					c.saveWith(0, other, 3000, 0)
				}
				c.checkpoint(0)
				c.saveWith(lastNode, last, 5000, 0)
				c.heal()
				s, err := c.replayer(0).Merge()
				assert.OK(t, err)
				wantEqual(t, s.Value.ExpiresMs, 9000)
			})
		}
	}
}

func TestWriteAfterNewDeadlineKeepsKey(t *testing.T) {
	c := startAt7(t, 0)
	c.saveWith(0, c.read(0), 5000, 0)
	c.clock = 6000
	c.saveWith(1, c.read(1), 0, keepsBoth)
	c.heal()
	s, err := c.replayer(0).Merge()
	assert.OK(t, err)
	wantEqual(t, s.Value.ExpiresMs, 0)
	c.wantMark(0, InexactExpired)
}
