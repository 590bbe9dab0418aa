package replay

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// The isolated side's copy of an operation has no effect, because it lacks the write before it.
func TestCopiesOfTheSideThatKnewLessAreDropped(t *testing.T) {
	for _, extra := range []int{0, 1} {
		c := startAt(t, 0)
		reset := func(i int) Operation {
			return Operation{Key: causal.ParseOperationKey(fmt.Sprint("a/", i)), Idempotent: true, Apply: func(v causal.Value) (causal.Value, error) {
				return causal.Value{Bytes: append([]byte{0}, v.Bytes[1:]...)}, nil
			}}
		}
		for i := range causal.MaxMerges + 10 {
			c.sell(0, 1)
			wantError(t, errors.Join(c.update(0, reset(i)), c.update(1, reset(i))), nil)
		}
		wantError(t, c.update(0, incrementOperation("b/1", 1)), nil)
		for i := range extra {
			wantError(t, c.update(1, incrementOperation(fmt.Sprint("c/", i), 1)), nil)
		}
		c.heal()
		c.want(0, 0, byte(1+extra))
	}
}

func TestManyRetriesBeforeDeletesOfBothSides(t *testing.T) {
	c := startAt(t, 5)
	c.resolver.MergesDeletes = true
	for node := range 2 {
		for i := range causal.MaxMerges + 10 {
			wantError(t, c.update(node, incrementOperation(fmt.Sprint("a/", i), 0)), nil)
		}
		c.put(node, c.read(node))
		c.sell(node, 3)
	}
	c.heal()
	c.want(0, 6)
}

func TestChangeLivesAsLongAsTheKey(t *testing.T) {
	for renewAt := range 2 { // on the replica with the change, or on another
		c := expiringCluster(t)
		h := c.read(0)
		c.sell(0, 1)
		c.join(2, 0) // misses the renewal, and so lets the key expire
		c.ttl = 600
		c.put(renewAt, h, 6)
		c.join(0, 1)
		if renewAt == 1 {
			c.seconds = 100
			c.want(0, 7)
			c.checkpoint(0)
		}
		c.seconds = 100
		c.sweep(2)
		c.heal()
		c.want(0, 7)
	}
}

func TestLaterWriteDoesNotReviveExpiredSibling(t *testing.T) {
	c := newCluster(t)
	c.ttl = 100
	c.sell(0, 5)
	c.seconds = 150
	c.sell(1, 1)
	c.heal()
	c.want(0, 1)
}

// Each side has a write without a stored base, and there are too many retries for an ancestor.
func TestBaseIsRebuilt(t *testing.T) {
	c := startAt(t, 1)
	behind := c.objects[2]
	for node := range 2 {
		first, second := c.read(node), c.read(node)
		c.put(node, first, 2)
		c.put(node, second, 2)
		merged, logged := c.read(node), c.log.versions
		c.objects[2], c.log.versions = behind, map[causal.Dot]causal.Version{}
		c.actors[2].Incarnation++
		c.log.incomplete = true // the nodes with the versions are unreachable
		c.put(2, merged, 4)
		c.log.incomplete = false
		c.log.versions = logged
		c.join(node, 2)
		for i := range causal.MaxMerges + 10 {
			wantError(t, c.update(node, incrementOperation(fmt.Sprint("a/", i), 1)), nil)
		}
	}
	c.heal()
	c.want(0, 7, 10)
}

// Both sides create and delete the key more often than any bound on lists of writes.
func TestManyDeletesOnBothSides(t *testing.T) {
	for name, retried := range map[string]int{"no retries": 0, "few retries": 3, "many retries": causal.MaxMerges + 10} {
		t.Run(name, func(t *testing.T) {
			const rounds = causal.MaxMerges + 40
			c := startAt(t, 5)
			c.resolver.MergesDeletes = true
			for node := range 2 {
				for i := range rounds {
					c.sell(node, 1+node)
					if i >= rounds-retried {
						wantError(t, c.update(node, incrementOperation(fmt.Sprint("a/", i), 0)), nil)
					}
					c.put(node, c.read(node))
				}
				c.sell(node, 3+node)
			}
			c.heal()
			c.want(0, 7)
		})
	}
}

// A full disk erases the ancestors of a delete. A concurrent write must then not be merged without them.
func TestErasedAncestorFailsMerge(t *testing.T) {
	c := startAt(t, 5)
	c.resolver.MergesDeletes = true
	c.sell(1, 1)
	c.put(0, c.read(0))
	c.store(0, c.objects[0].ErasePast())
	clear(c.log.versions)
	c.heal()
	_, err := c.tryRead(0)
	wantError(t, err, ErrHistory)
}

// boundedLog returns only limit bytes of values for each request, and records the most that a
// Replayer has held.
type boundedLog struct {
	*testLog
	limit int
	r     *Replayer
	held  int
}

func (l *boundedLog) Versions(dots causal.Dots) (out []causal.Version) {
	l.held = max(l.held, fork.ValueBytes(slices.Collect(l.r.Known())))
	size := 0
	for _, v := range l.testLog.Versions(dots) {
		size += len(v.Bytes)
		if size <= l.limit {
			out = append(out, v)
		}
	}
	return out
}

func TestReplayOfLargeValuesIsBounded(t *testing.T) {
	const size, writes = 256 << 10, causal.MaxMerges + 10
	c := newCluster(t)
	c.put(0, c.read(0), make([]byte, size)...)
	c.heal()
	for node := range 2 {
		for i := range writes {
			wantError(t, c.update(node, incrementOperation(fmt.Sprint("a/", i), i)), nil)
		}
		wantError(t, c.update(node, incrementOperation(fmt.Sprint("own/", node), writes)), nil)
	}
	c.heal()
	log := &boundedLog{testLog: &c.log, limit: 16 << 20}
	log.r = New(c.objects[0], log, c.resolver)
	s, err := log.r.Merge()
	wantError(t, err, nil)
	if got := s.Value.Bytes; got[0] != 1 || got[writes-1] != 1 || got[writes] != 2 {
		t.Errorf("counters are %d, %d and %d, want 1, 1 and 2", got[0], got[writes-1], got[writes])
	}
	if log.held > writes*size/2 {
		t.Errorf("the replay held %d of %d bytes", log.held, writes*size)
	}
}
