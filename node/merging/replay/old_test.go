package replay

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"dynamo/internal/testenv"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// fallback is the replica that has nothing of an old key until the partition heals.
const fallback = 2

// passDay lets the log forget all versions that have left their objects so far.
func (c *testCluster) passDay() {
	c.clock += 4 * retryWindowMs
	clear(c.log.versions)
}

// operate runs an operation that increments the first counter.
func (c *testCluster) operate(node int, key string) {
	c.t.Helper()
	c.clock++
	op := incrementOperation(key, 0)
	op.TimeMs = c.clock
	wantError(c.t, c.update(node, op), nil)
}

// idleSinceMerge makes a counter of 100 whose last version is a checkpoint. No write has seen both sides of
// that merge, and the log has dropped the smaller side.
func idleSinceMerge(c *testCluster) {
	c.sell(0, 99)
	c.operate(1, "earlier/1")
	c.heal()
	c.checkpoint(0)
	c.passDay()
}

func TestValueAtTimeAfterOldMerge(t *testing.T) {
	c := newCluster(t)
	idleSinceMerge(c)
	at := c.clock
	c.sell(0, 50)
	v, err := c.valueAt(at)
	if err != nil || v.Bytes[0] != 100 {
		t.Fatalf("got %v and error %v, want 100", v.Bytes, err)
	}
}

func operateWithClockAhead(c *testCluster, key string) {
	c.clock += 100 * retryWindowMs
	c.operate(0, key)
	c.clock -= 100 * retryWindowMs
}

func TestValueAtTimeAfterClockStep(t *testing.T) {
	c := newCluster(t)
	c.sell(0, 5)
	operateWithClockAhead(c, "till/1")
	c.operate(0, "till/2")
	at := c.clock
	c.operate(0, "till/3")
	v, err := c.valueAt(at)
	if err != nil || v.Bytes[0] != 7 {
		t.Fatalf("got %v and error %v, want 7", v.Bytes, err)
	}
}

// oldKeys are the ways in which a counter of 100 can have become older than the version log.
func oldKeys() map[string]func(*testCluster) {
	return map[string]func(*testCluster){
		"idle": func(c *testCluster) {
			c.sell(0, 100)
			c.passDay()
		},
		"settled": func(c *testCluster) {
			c.sell(0, 100)
			c.collect()
			c.passDay()
		},
		"settled and pruned": func(c *testCluster) {
			c.sell(0, 99)
			c.actors[0].Incarnation++
			c.sell(0, 1)
			c.collect()
			c.passDay()
		},
		"settled siblings": func(c *testCluster) {
			c.sell(0, 98)
			c.heal()
			c.sell(0, 1)
			c.sell(1, 1)
			c.collect()
			c.passDay()
		},
		"settled with a time in the future": func(c *testCluster) {
			c.clock += 8 * retryWindowMs
			c.sell(0, 100)
			c.collect()
			c.clock -= 4 * retryWindowMs
		},
		"busy": func(c *testCluster) {
			c.sell(0, 50)
			c.passDay()
			for range 50 {
				c.clock += retryWindowMs / 45
				c.sell(0, 1)
			}
		},
		"busy and contended": func(c *testCluster) {
			for i := range 50 {
				if i == 20 {
					c.passDay()
				}
				c.clock += retryWindowMs / 25
				first, second := c.read(0), c.read(0)
				c.put(0, first, increment(first.value, 0)...)
				c.put(0, second, increment(second.value, 0)...)
			}
		},
		"busy since a clock step": func(c *testCluster) {
			c.sell(0, 9)
			operateWithClockAhead(c, "till/1")
			for i := range 90 {
				if i == 40 {
					c.passDay()
				}
				c.clock += retryWindowMs / 45
				c.operate(0, fmt.Sprint("till/", i+2))
			}
		},
		"idle since a merge": idleSinceMerge,
		"recreated": func(c *testCluster) {
			c.sell(0, 7)
			c.put(0, c.read(0))
			c.sell(0, 100)
			c.passDay()
		},
	}
}

func TestOldKeyMeetsSideWithoutReplica(t *testing.T) {
	operations := func(n int) func(*testCluster) {
		return func(c *testCluster) {
			for i := range n {
				c.operate(fallback, fmt.Sprint("far/", i))
			}
		}
	}
	partitions := []struct {
		name string
		play func(*testCluster)
		want byte
	}{
		{"one operation", operations(1), 101},
		{"two operations", operations(2), 102},
		{"more operations than the key has had", operations(200), 300 % 256},
		{"operations on both sides", func(c *testCluster) {
			operations(3)(c)
			c.operate(0, "near/1")
		}, 104},
		{"a retry", func(c *testCluster) {
			c.operate(0, "far/0")
			operations(1)(c)
		}, 101},
		{"a retry among other operations", func(c *testCluster) {
			c.operate(0, "far/1")
			operations(3)(c)
		}, 103},
		{"too many retries for an ancestor", func(c *testCluster) {
			for i := range causal.MaxMerges + 4 {
				c.operate(0, fmt.Sprint("far/", i))
			}
			operations(causal.MaxMerges + 5)(c)
		}, 105},
		{"a delete of the far side's value", func(c *testCluster) {
			operations(2)(c)
			c.put(fallback, c.read(fallback))
			c.operate(fallback, "far/2")
		}, 101},
		{"deletes on both sides", func(c *testCluster) {
			for _, node := range []int{0, fallback} {
				c.sell(node, 2)
				c.put(node, c.read(node))
				c.sell(node, 3)
			}
		}, 6},
		{"a context of the far side after the heal", func(c *testCluster) {
			operations(1)(c)
			h := c.read(fallback)
			c.heal()
			c.checkpoint(0)
			c.put(0, h, 3)
			c.put(0, h, 3) // a retry
		}, 103},
		{"a delete with such a context", func(c *testCluster) {
			operations(2)(c)
			h := c.read(fallback)
			c.heal()
			c.checkpoint(0)
			c.put(0, h)
		}, 100},
		{"a second partition before any checkpoint has spread", func(c *testCluster) {
			operations(2)(c)
			c.heal()
			c.sell(0, 2)
			c.sell(1, 2)
		}, 106},
		{"writes without a context", func(c *testCluster) {
			for i := range byte(3) {
				c.put(fallback, held{}, 10+i)
			}
		}, 100},
	}
	for age, create := range oldKeys() {
		for _, p := range testenv.Sample(3, partitions) {
			t.Run(age+"/"+p.name, func(t *testing.T) {
				c := newCluster(t)
				c.resolver.MergesDeletes = true
				create(c)
				c.join(1, 0)
				c.objects[fallback] = causal.Object{}
				p.play(c)
				c.heal()
				c.want(0, p.want)
				r := c.replayer(1)
				if _, err := r.Merge(); err != nil || r.Inexact == InexactLegacy {
					t.Fatalf("got error %v, inexact %q", err, r.Inexact)
				}
				c.checkpoint(0)
				c.operate(0, "healed/1")
				c.want(0, p.want+1)
			})
		}
	}
}

// A replica has been down for longer than the log lasts, and returns on the far side of a partition.
func TestOldKeyMeetsStaleReplica(t *testing.T) {
	for _, writes := range []int{1, 3} {
		c := startAt(t, 5)
		c.sell(0, 100)
		c.passDay()
		c.sell(0, 1)
		c.sell(1, writes)
		c.heal()
		c.want(0, byte(106+writes))
	}
}

// The merge must not take a version for old just because it is missing.
func TestMissingVersionMayHideRetry(t *testing.T) {
	for name, tc := range map[string]struct {
		delayMs uint64
		lose    bool
		want    error
	}{
		"lost within the window":  {delayMs: retryWindowMs / 2, lose: true, want: fork.ErrMissing},
		"logged after the window": {delayMs: 2 * retryWindowMs},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.sell(0, 50)
			c.passDay()
			c.operate(0, "till/1")
			first := c.objects[0].Live()
			c.sell(0, 50)
			if tc.lose {
				maps.DeleteFunc(c.log.versions, func(d causal.Dot, _ causal.Version) bool { return first.Contains(d) })
			}
			c.clock += tc.delayMs
			c.operate(fallback, "till/1")
			c.heal()
			h, err := c.tryRead(0)
			if !errors.Is(err, tc.want) || (err == nil && h.value[0] != 101) {
				t.Fatalf("got %v and error %v, want 101 or error %v", h.value, err, tc.want)
			}
		})
	}
}

// A settled key has no ids, but the other side's writes must not be merged as if they had none either.
func TestLostChangesAreNotLegacy(t *testing.T) {
	c := newCluster(t)
	c.sell(0, 100)
	c.collect()
	c.objects[fallback] = causal.Object{}
	c.sell(fallback, 50)
	clear(c.log.versions)
	c.heal()
	_, err := c.tryRead(0)
	wantError(t, err, fork.ErrMissing)
}

// Release 0.4 could store a settled version beside a sibling without tracing it first.
func TestUntracedSiblingOfChanges(t *testing.T) {
	for _, writes := range []int{1, 3} {
		c := newCluster(t)
		c.sell(0, 100)
		c.collect()
		c.objects[fallback] = causal.Object{}
		c.sell(fallback, writes)
		c.store(0, c.objects[0].Join(c.objects[fallback]))
		r := c.replayer(0)
		s, err := r.Merge()
		if err != nil || r.Inexact != "" || s.Value.Bytes[0] != byte(100+writes) {
			t.Fatalf("got %v, error %v, inexact %q", s.Value.Bytes, err, r.Inexact)
		}
	}
}

func TestChangesCountOnLegacySiblings(t *testing.T) {
	c := newCluster(t)
	for node, value := range []byte{7, 50} {
		o, _ := causal.Object{}.Put(nil, c.actors[node], causal.Value{Bytes: []byte{value}})
		c.store(node, o)
	}
	c.sell(0, 3)
	c.store(0, c.objects[0].Join(c.objects[1]))
	r := c.replayer(0)
	s, err := r.Merge()
	if err != nil || r.Inexact != InexactLegacy || !slices.Equal(s.Value.Bytes, []byte{53}) {
		t.Fatalf("got %v, error %v, inexact %q", s.Value.Bytes, err, r.Inexact)
	}
}

// countingLog counts the dots that are requested.
type countingLog struct {
	*testLog
	requested uint64
}

func (l *countingLog) Versions(dots causal.Dots) []causal.Version {
	l.requested += dots.Count()
	return l.testLog.Versions(dots)
}

func (l *countingLog) Summaries(dots causal.Dots) []causal.Summary {
	l.requested += dots.Count()
	return l.testLog.Summaries(dots)
}

func TestCostDoesNotGrowWithAge(t *testing.T) {
	c := newCluster(t)
	before := causal.Object{Context: causal.Context{{Actor: c.actors[0], Counter: 1 << 40}}}
	o, _ := before.Put(before.Context, c.actors[0], causal.Value{Bytes: []byte{0}})
	c.store(0, o)
	c.sell(0, 50)
	c.passDay()
	for range 50 {
		c.clock += retryWindowMs / 45
		c.sell(0, 1)
	}
	c.operate(fallback, "far/1")
	c.heal()
	log := &countingLog{testLog: &c.log}
	s, err := New(c.objects[0], log, c.resolver).Merge()
	if err != nil || s.Value.Bytes[0] != 101 || log.requested > 4*fork.PageDots {
		t.Fatalf("got %v and error %v after requests for %d dots", s.Value.Bytes, err, log.requested)
	}
}
