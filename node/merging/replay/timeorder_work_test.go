package replay

import (
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// forkShapes has the ways in which two sides of a split may write. Each function makes the write number i of a side.
var forkShapes = map[string]func(c *testCluster, node, i int){
	"changes": func(c *testCluster, node, i int) { c.set(node, node, byte(i)) },
	"replacements": func(c *testCluster, node, i int) {
		c.mustSend(node, c.replacement(c.read(node), byte(i), byte(node), 0, 0))
	},
	"replacements and changes": func(c *testCluster, node, i int) {
		if i%5 == 0 {
			c.mustSend(node, c.replacement(c.read(node), byte(i), byte(node), 0, 0))
		} else {
			c.set(node, 2+node, byte(i))
		}
	},
	"replacements on one side": func(c *testCluster, node, i int) {
		if node == 0 {
			c.mustSend(node, c.replacement(c.read(node), byte(i), 0, 0, 0))
		} else {
			c.set(node, 1, byte(i))
		}
	},
	"one early replacement against many": func(c *testCluster, node, i int) {
		if node == 0 || i == 0 {
			c.mustSend(node, c.replacement(c.read(node), byte(i), byte(node), 0, 0))
		} else {
			c.set(node, 2, byte(i))
		}
	},
	"deletes": func(c *testCluster, node, i int) {
		if i%3 == 2 {
			c.put(node, c.read(node))
		} else {
			c.put(node, c.read(node), byte(i), byte(node), 0, 0)
		}
	},
	"one early delete against many": func(c *testCluster, node, i int) {
		if i == 0 || (node == 0 && i%3 == 0) {
			c.put(node, c.read(node))
		} else {
			c.put(node, c.read(node), byte(i), byte(node), 0, 0)
		}
	},
	"one early delete against replacements": func(c *testCluster, node, i int) {
		switch {
		case node == 0:
			c.mustSend(node, c.replacement(c.read(node), byte(i), 0, 0, 0))
		case i == 0:
			c.put(node, c.read(node))
		default:
			c.put(node, c.read(node), 0, 0, byte(i), 0)
		}
	},
	"deletes and creations": func(c *testCluster, node, i int) {
		if i%2 == 0 {
			c.put(node, c.read(node))
		} else {
			c.create(node, true, 1, 0, 0, 0)
		}
	},
	"retries": func(c *testCluster, node, i int) {
		h := c.read(node)
		w := c.write(h, withField(h.value, 0, byte(i+1)))
		w.ID = causal.WriteID{byte(i), byte(i >> 8), byte(i >> 16), 15: 1}
		c.mustSend(node, w)
	},
}

// longFork returns a cluster whose two sides have each made n writes, in turns of a few.
func longFork(t *testing.T, shape string, n int, mergesDeletes bool) *testCluster {
	c := fieldCluster(t)
	c.resolver.MergesDeletes = mergesDeletes
	for i := 0; i < n; i += 4 {
		for j := range 8 {
			forkShapes[shape](c, j/4, i+j%4)
		}
	}
	c.heal()
	return c
}

// requestCounter also counts the requests, each of which may take a round trip.
type requestCounter struct {
	countingLog
	requests int
}

func (l *requestCounter) Versions(dots causal.Dots) []causal.Version {
	l.requests++
	return l.countingLog.Versions(dots)
}

func (l *requestCounter) Summaries(dots causal.Dots) []causal.Summary {
	l.requests++
	return l.countingLog.Summaries(dots)
}

func TestWorkIsLinearInTheFork(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: makes 20,000 writes")
	}
	const writes = 1000
	for shape := range forkShapes {
		for name, mergesDeletes := range map[string]bool{"merges deletes": true, "ignores deletes": false} {
			t.Run(shape+"/"+name, func(t *testing.T) {
				c := longFork(t, shape, writes/2, mergesDeletes)
				calls := 0
				c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
					calls++
					return latestWins(base, a, b)
				}
				log := requestCounter{countingLog: countingLog{testLog: &c.log}}
				_, err := New(c.visible(0), &log, c.resolver).Merge()
				assert.OK(t, err)
				if calls > 3*writes || log.requested > 4*writes || log.requests > writes/5 {
					t.Errorf("%d writes took %d calls of the resolver, and %d requests for %d log entries", writes, calls, log.requests, log.requested)
				}
			})
		}
	}
}

func TestLongForkOfAdditionsTakesOneCall(t *testing.T) {
	const writes = fork.LongDots + 100
	for name, test := range map[string]struct {
		addsSinceMs uint64
		// otherAt is the number of a write that is no addition, or -1.
		otherAt   int
		isOneCall bool
	}{
		"additions":                    {1, -1, true},
		"another write comes first":    {1, 0, false},
		"another write comes last":     {1, writes - 1, false},
		"the resolver has no such sum": {0, -1, false},
		"the resolver is newer":        {50, -1, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMergingCluster(t)
			c.put(0, c.read(0), 0)
			c.heal()
			for i := range writes {
				c.clock++
				op := incrementOperation(fmt.Sprint("op", i), 0)
				op.Idempotent, op.TimeMs = false, c.clock
				op.Adds = func(causal.Value) bool { return i != test.otherAt }
				assert.OK(t, c.update(i%2, op))
			}
			c.heal()
			calls := 0
			c.resolver.AddsSinceMs = test.addsSinceMs
			c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
				calls++
				return sumCounters(base, a, b)
			}
			h := c.read(0)
			wantEqual(t, h.value[0], writes%256)
			wantEqual(t, h.inexact, "")
			wantEqual(t, calls == 1, test.isOneCall)
		})
	}
}
