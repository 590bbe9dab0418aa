package replay

import (
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// startMergingAt is like startAt, for a resolver that merges deletes.
func startMergingAt(t *testing.T, n byte) *testCluster {
	c := newMergingCluster(t)
	c.put(0, c.read(0), n)
	c.heal()
	return c
}

func (c *testCluster) replace(node int, value byte) held {
	c.t.Helper()
	return c.mustSend(node, c.replacement(c.read(node), value))
}

func (c *testCluster) wantMark(node int, want string) {
	c.t.Helper()
	if got := c.read(node).inexact; got != want {
		c.t.Fatalf("replica %d shows the mark %q, want %q", node, got, want)
	}
}

func TestResetsOverlap(t *testing.T) {
	for name, test := range map[string]struct {
		play func(c *testCluster)
		want byte
	}{
		"the newest replacement wins": {func(c *testCluster) {
			c.replace(0, 20)
			c.sell(0, 3)
			c.sell(1, 7)
			c.replace(1, 10)
			c.sell(1, 2)
		}, 10 + 3 + 2},
		"a value beats a newer delete": {func(c *testCluster) {
			c.replace(0, 20)
			c.put(1, c.read(1))
			c.sell(1, 3)
		}, 20 + 3},
		"a late delete": {func(c *testCluster) {
			before := c.read(0)
			c.replace(0, 60)
			c.sell(0, 3)
			c.put(0, before)
		}, 60 + 3},
		"each has seen other changes": {func(c *testCluster) {
			early := c.read(0)
			c.sell(0, 4)
			late := c.read(0)
			c.sell(0, 3)
			c.mustSend(0, c.replacement(early, 20))
			c.mustSend(0, c.replacement(late, 10))
		}, 10 + 3},
	} {
		for _, mergesDeletes := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/", mergesDeletes), func(t *testing.T) {
				c := startMergingAt(t, 50)
				c.resolver.MergesDeletes = mergesDeletes
				test.play(c)
				c.heal()
				c.want(0, test.want)
			})
		}
	}
}

// The third replacement has seen only the first, so its merge must find out again which of the two has won.
func TestReplacementsWithEqualTimes(t *testing.T) {
	c := startMergingAt(t, 50)
	c.options.MaxSiblings = 1
	first, second := c.replacement(c.read(0), 20), c.replacement(c.read(0), 30)
	second.Value.TimeMs = first.Value.TimeMs
	afterFirst := c.mustSend(0, first)
	c.mustSend(0, second)
	c.sell(0, 3)
	c.mustSend(0, c.replacement(afterFirst, 100))
	c.want(0, 100+3)
}

// The response to a put on a busy key has a detached context.
func TestResetWithDetachedContext(t *testing.T) {
	for _, test := range []struct {
		puts     int
		isDelete bool
		want     []byte
		mark     string
		err      error
	}{
		{puts: 1, want: []byte{20 + 3}},
		{puts: 1, isDelete: true, want: []byte{60 + 3}},
		{puts: 2, want: []byte{60 + 3 + 2}, err: errUnreadChanges},
		{puts: 2, isDelete: true, mark: InexactDelete},
	} {
		c := startMergingAt(t, 50)
		c.options.MaxSiblings = 1
		mine, other := c.read(0), c.read(0)
		c.sell(0, 3)
		for range test.puts {
			mine = c.put(0, mine, increment(mine.value, 0)...)
		}
		wantEqual(t, mine.token.Kind, causal.TokenDetached)
		c.mustSend(0, c.replacement(other, 60))
		w := c.replacement(mine, 20)
		if test.isDelete {
			w = c.write(mine, nil)
		}
		next, _, err := c.send(0, w)
		wantError(t, err, test.err)
		wantEqual(t, next.inexact, test.mark)
		if test.mark == "" {
			c.want(0, test.want...)
		}
	}
}

// A context stays detached although the other changes have cancelled out.
func TestReplacementWithDetachedContextThatLacksNothing(t *testing.T) {
	c := startMergingAt(t, 50)
	c.options.MaxSiblings = 1
	mine := c.read(0)
	c.put(0, c.read(0), 50)
	mine = c.put(0, c.put(0, mine, 51), 52)
	wantEqual(t, mine.token.Kind, causal.TokenDetached)
	c.mustSend(0, c.replacement(mine, 20))
	c.want(0, 20)
}

// valueCounter counts the versions that are read with their values.
type valueCounter struct {
	*testLog
	read *int
}

func (l valueCounter) Versions(dots causal.Dots) []causal.Version {
	*l.read += int(dots.Count())
	return l.testLog.Versions(dots)
}

// The calls of the resolver, and the values that are read from the log, do not grow with the writes to a busy key.
func TestCostOfOverlappingResets(t *testing.T) {
	for name, play := range map[string]func(c *testCluster, writes int) Write{
		"changes before both": func(c *testCluster, writes int) Write {
			early := c.read(0)
			c.sell(0, writes)
			late := c.read(0)
			c.mustSend(0, c.replacement(early, 20))
			c.sell(0, 1)
			return c.replacement(late, 10)
		},
		"changes after the rival": func(c *testCluster, writes int) Write {
			early := c.read(0)
			c.replace(0, 20)
			c.sell(0, writes)
			return c.replacement(early, 10)
		},
		"many rivals": func(c *testCluster, writes int) Write {
			early := c.read(0)
			for range writes {
				c.replace(0, 20)
				c.sell(0, 1)
			}
			return c.replacement(early, 10)
		},
	} {
		for _, writes := range []int{50, 400} {
			c := startMergingAt(t, 50)
			w := play(c, writes)
			calls, read := 0, 0
			c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
				calls++
				return sumCounters(base, a, b)
			}
			_, err := NewPlanner(New(c.visible(0), valueCounter{&c.log, &read}, c.resolver), c.options).Put(w)
			assert.OK(t, err)
			t.Logf("%s, %d writes: %d calls, %d values from the log", name, writes, calls, read)
			if calls > 2 || read > 4 {
				t.Errorf("%s, %d writes: want at most 2 calls and 4 values", name, writes)
			}
		}
	}
}

func TestRedoKeepsReplacement(t *testing.T) {
	c := startMergingAt(t, 10)
	sinceMs := c.clock
	wrong := Resolver{Merge: func(_ causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		return sumCounters(causal.Ancestor{}, a, b)
	}}
	right := c.resolver
	c.resolver = wrong
	c.sell(0, 2)
	c.sell(1, 3)
	c.heal()
	c.replace(0, 100)
	c.resolver = right
	redone, err := c.replayer(0).Redo(RedoOptions{
		SinceMs: sinceMs, Activations: []Activation{{Resolver: &wrong}, {TimeMs: c.clock}},
		IsCorrection: func(causal.WriteID) bool { return false }, IsTransient: func(error) bool { return false },
	})
	assert.OK(t, err)
	wantEqual(t, redone.Value.Bytes[0], 100)
}
