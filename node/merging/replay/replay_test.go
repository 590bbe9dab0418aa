package replay

import (
	"errors"
	"fmt"
	"testing"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// startAt returns a cluster whose replicas all have one counter.
func startAt(t *testing.T, n byte) *testCluster {
	c := newCluster(t)
	c.put(0, c.read(0), n)
	c.heal()
	return c
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

func TestForkContentionAndPartition(t *testing.T) {
	c := startAt(t, 5)
	ann, bob := c.read(0), c.read(0)
	c.put(0, ann, 6)
	c.put(0, bob, 6)
	c.put(0, bob, 6) // a retry
	c.want(0, 7)
	if len(c.objects[0].Versions) != 2 {
		t.Fatal("a simple fork must stay two siblings")
	}
	cy, di := c.read(0), c.read(0)
	c.put(0, cy, 8)
	c.put(0, di, 8)
	c.want(0, 9)
	if len(c.objects[0].Versions) != 1 {
		t.Fatal("a contended write must get a checkpoint")
	}
	c.heal()
	ed := c.read(0)
	for node := range 2 {
		c.put(node, ed, 10)
		c.sell(node, 100)
	}
	c.heal()
	c.want(0, 210)

	if !c.checkpoint(0) || !c.checkpoint(1) {
		t.Fatal("a long fork must get a checkpoint")
	}
	c.heal()
	clear(c.log.versions)
	c.want(0, 210)
	if c.checkpoint(0) {
		t.Fatal("concurrent checkpoints caused another one")
	}
}

func TestContextOfPutStandsForSentValue(t *testing.T) {
	c := startAt(t, 0)
	late := c.read(0)
	c.sell(0, 50)
	late = c.put(0, late, 0, 1)
	late = c.put(0, late, 0, 2)
	c.put(0, late, 0, 3)
	c.put(0, late, 0, 3)
	c.want(0, 50, 3)
}

func TestRetryFarBehind(t *testing.T) {
	c := startAt(t, 0)
	retried, late := c.read(0), c.read(0)
	c.put(0, retried, 0, 1)
	for range fork.PageDots/64 + 1 {
		b := NewPlanner(c.replayer(0), c.options)
		for range 64 {
			c.clock++
			_, err := b.Update(c.asSent(incrementOperation(fmt.Sprint("a/", c.clock), 0)))
			wantError(t, err, nil)
		}
		c.commit(0, b)
	}
	c.put(0, retried, 0, 1)
	c.put(0, late, 0, 1)
	c.want(0, (fork.PageDots+64)%256, 2)
}

func TestMissingHistory(t *testing.T) {
	for name, tc := range map[string]struct{ keep, unreachable, refused bool }{
		"gone":                        {refused: true},
		"gone, stale writes are kept": {keep: true},
		"unreachable, uncontended":    {unreachable: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt(t, 0)
			late := c.read(0)
			c.sell(0, 50)
			logged := c.log
			c.log = testLog{versions: map[causal.Dot]causal.Version{}, incomplete: tc.unreachable}
			c.options.KeepStale = tc.keep
			_, err := c.tryPut(0, late, 1)
			if tc.refused {
				wantError(t, err, ErrHistory)
				c.want(0, 50)
				return
			}
			wantError(t, err, nil)
			_, err = c.tryRead(0)
			wantError(t, err, ErrHistory)
			c.log = logged
			c.want(0, 51)
		})
	}
}

func TestConflictIsResolvedOnce(t *testing.T) {
	c := startAt(t, 0)
	c.sell(0, 50)
	c.sell(1, 50)
	c.heal()
	clear(c.log.versions)
	first, err := c.tryRead(0)
	wantError(t, err, ErrHistory)
	second, _ := c.tryRead(0)
	c.put(0, first, 100)
	c.put(1, first, 100) // a retry
	c.heal()
	_, err = c.tryPut(0, second, 100)
	wantError(t, err, fork.ErrResolutions)
	c.want(0, 100)
}

func TestBrokenResolverLosesNothing(t *testing.T) {
	c := startAt(t, 0)
	early, late := c.read(0), c.read(0)
	c.sell(0, 50)
	detached := c.put(0, early, 1)
	errBroken := errors.New("trap")
	c.resolver.Merge = func(causal.Ancestor, causal.Version, causal.Version) (causal.Value, error) {
		return causal.Value{}, errBroken
	}
	_, err := c.tryPut(0, detached, 2)
	wantError(t, err, errBroken)
	c.put(0, late, 1)
	wantError(t, c.update(0, incrementOperation("a/1", 0)), errBroken)
	c.resolver.Merge = sumCounters
	c.want(0, 52)
}

func TestWritesWithoutContext(t *testing.T) {
	t.Run("do not add up", func(t *testing.T) {
		c := newCluster(t)
		for i := range byte(100) {
			c.put(int(i%2), held{}, i)
		}
		c.heal()
		c.want(0, 99)
	})
	t.Run("later changes do", func(t *testing.T) {
		c := newCluster(t)
		c.put(0, c.put(0, held{}, 60), 59)
		c.put(1, c.put(1, held{}, 90), 89)
		c.heal()
		c.want(0, 89)
	})
	t.Run("keep their place among changes", func(t *testing.T) {
		c := startAt(t, 100)
		h := c.put(0, held{}, 90)
		for i := range byte(50) {
			c.want(0, 100-i)
			h = c.put(0, h, 89-i)
		}
	})
	t.Run("do not override later changes", func(t *testing.T) {
		c := startAt(t, 5)
		late := c.read(0)
		c.resolver.MergesDeletes = true
		c.put(0, c.read(0))
		c.put(0, held{}, 2)
		c.put(0, late, 6)
		c.want(0, 3)
	})
	t.Run("mark reads", func(t *testing.T) {
		c := newCluster(t)
		c.sell(0, 1)
		c.put(1, held{}, 100)
		c.heal()
		r := c.replayer(0)
		if _, err := r.Merge(); err != nil || r.Inexact != InexactNoContext {
			t.Fatalf("got %v, inexact %q", err, r.Inexact)
		}
	})
	t.Run("retry", func(t *testing.T) {
		c := newCluster(t)
		c.put(0, c.put(0, held{}, 100), 60)
		c.put(0, held{}, 100)
		c.want(0, 60)
	})
	t.Run("after a delete", func(t *testing.T) {
		c := newCluster(t)
		c.put(0, c.put(0, held{}, 100))
		c.put(0, held{}, 100)
		c.want(0, 100)
	})
	t.Run("back to an earlier value", func(t *testing.T) {
		c := newCluster(t)
		c.resolver.Merge = func(_ causal.Ancestor, a, b causal.Version) (causal.Value, error) {
			if a.TimeMs > b.TimeMs {
				return a.Value, nil
			}
			return b.Value, nil
		}
		for i := range byte(100) {
			c.put(0, held{}, i%2)
			c.want(0, i%2)
		}
	})
}

func TestConcurrentDelete(t *testing.T) {
	c := startAt(t, 5)
	c.put(0, c.read(0))
	c.sell(1, 1)
	c.heal()
	r := c.replayer(0)
	if s, err := r.Merge(); err != nil || s.Value.Bytes[0] != 6 || r.Inexact != InexactDelete {
		t.Fatalf("got %v, %v, inexact %q", s.Value, err, r.Inexact)
	}
	c.resolver.MergesDeletes = true
	c.want(0, 1)
}

func TestContextFromBeforeGarbageCollection(t *testing.T) {
	for _, siblings := range []int{1, 2} {
		for _, sales := range []int{1, 50} {
			c := startAt(t, 0)
			c.actors[0].Incarnation++ // the first actor will be pruned
			for node := range siblings {
				c.sell(node, 1)
			}
			c.heal()
			before := c.read(0)
			c.collect()
			c.sell(1, sales)
			c.put(1, before, increment(before.value, 1)...)
			c.put(2, before, increment(before.value, 2)...)
			c.heal()
			c.want(0, byte(siblings+sales), 1, 1)
		}
	}
}

func TestPruneReachesOneReplica(t *testing.T) {
	c := startAt(t, 0)
	pruned := c.actors[0]
	c.actors[0].Incarnation++
	c.sell(0, 50)
	c.heal()
	delete(c.log.versions, causal.Dot{Actor: pruned, Counter: 1})
	c.store(0, c.objects[0].Prune(c.actors[:]))
	c.sell(0, 3)
	c.sell(1, 3)
	c.heal()
	c.want(0, 56)
}

func TestShortenedContext(t *testing.T) {
	c := startAt(t, 0)
	for range 5 {
		c.actors[0].Incarnation++
		c.sell(0, 1)
	}
	h := c.read(0)
	h.token.Seen, h.token.Partial = h.token.Seen.Within(0, h.token.Heads), true
	c.sell(0, 50)
	c.put(1, h, 6)
	c.sell(1, 50)
	c.heal()
	c.want(0, 106)
}

func TestExpiredContext(t *testing.T) {
	c := startAt(t, 0)
	old := c.read(0)
	old.token.Expired = true
	parent := c.objects[0].Versions[0]
	c.put(0, old, 1)
	c.put(0, old, 1)
	c.want(0, 1)

	// Garbage collection drops the write's id, so a retry can no longer be recognized.
	c.collect()
	c.log.versions[parent.Dot()] = parent
	_, err := c.tryPut(0, old, 1)
	wantError(t, err, ErrHistory)
}

func TestVersionsOfFormat2(t *testing.T) {
	c := newCluster(t)
	sell := func(node int) {
		o, _ := c.objects[node].PutWithHistory(c.objects[node].Basis(), c.actors[node], causal.Value{Bytes: increment(c.read(node).value, node)})
		c.store(node, o)
	}
	for range 2 { // the second fork has a merged value as its ancestor
		sell(0)
		sell(1)
		c.heal()
	}
	r := c.replayer(0)
	if _, err := r.Merge(); err != nil || r.Inexact != "" {
		t.Fatalf("got %v, inexact %q", err, r.Inexact)
	}
	old := held{value: c.read(0).value, token: causal.Token{Kind: causal.TokenPlain, Seen: c.objects[0].Basis()}}
	sell(0)
	c.put(0, old, 3, 2) // a retry of that write, after the upgrade
	c.put(0, old, 2, 1)
	c.want(0, 3, 1)

	for range 50 {
		sell(1)
	}
	c.heal()
	r = c.replayer(0)
	if _, err := r.Merge(); err != nil || r.Inexact != InexactLegacy {
		t.Fatalf("got %v, inexact %q", err, r.Inexact)
	}
}

func TestOperations(t *testing.T) {
	c := newCluster(t)
	for node, keys := range [][]string{{"a/1", "a/1", "b/1"}, {"c/1", "a/1"}} {
		for _, key := range keys {
			wantError(t, c.update(node, incrementOperation(key, 0)), nil)
		}
	}
	// Replica 2 has neither the operations nor their keys.
	_, err := c.tryPut(2, c.read(0), 9)
	wantError(t, err, ErrHistory)
	after := incrementOperation("d/1", 0)
	after.After = c.read(0).token
	wantError(t, c.update(2, after), ErrReplicaBehind)

	c.heal()
	c.sell(0, 1)
	wantError(t, c.update(0, incrementOperation("c/1", 0)), nil)
	c.want(0, 4)

	for i := range causal.MaxNumberRuns {
		wantError(t, c.update(0, incrementOperation(fmt.Sprint("a/", 3+2*i), 0)), nil)
	}
	wantError(t, c.update(0, incrementOperation("a/1", 0)), ErrOperationTooOld)
}

// An operation that takes stock cannot be applied to an ancestor that has none.
func TestRetriedOperationDependsOnItsSide(t *testing.T) {
	c := startAt(t, 0)
	c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		v, err := sumCounters(base, a, b)
		v.Bytes[0] = byte(max(int8(v.Bytes[0]), 0))
		return v, err
	}
	for node := range 2 {
		for _, key := range []string{"a/1", "a/2"} {
			c.sell(node, 40)
			wantError(t, c.update(node, Operation{Key: causal.ParseOperationKey(key), Idempotent: true, Apply: func(v causal.Value) (causal.Value, error) {
				return causal.Value{Bytes: []byte{v.Bytes[0] - 30}}, nil
			}}), nil)
		}
		c.sell(node, 1)
	}
	c.heal()
	c.want(0, 4*40-2*30+2)
}
