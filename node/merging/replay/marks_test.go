package replay

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// loseDelete stores the checkpoint of a merge in which changes win over a delete.
func loseDelete(c *testCluster) {
	c.resolver.MergesDeletes = false
	c.put(0, c.read(0))
	c.sell(1, 40)
	c.heal()
	if !c.checkpoint(0) {
		c.t.Fatal("no checkpoint was stored")
	}
}

func TestMarkLastsUntilClientHasSeenIt(t *testing.T) {
	c := startMergingAt(t, 10)
	unmarked := c.read(0)
	loseDelete(c)
	c.wantMark(0, InexactDelete)
	marked := c.read(0)

	assert.OK(t, c.update(0, incrementOperation("a/1", 0)))
	c.wantMark(0, InexactDelete)
	c.put(0, unmarked, 11)
	c.wantMark(0, InexactDelete)

	c.join(1, 0)
	assert.OK(t, c.update(1, incrementOperation("a/2", 0)))
	c.put(0, marked, 40) // it is merged into concurrent writes, which may have applied the delete
	c.wantMark(0, InexactDelete)
	c.put(0, c.read(0), 42)
	c.wantMark(0, "")
	// In time order, both puts come after the operation of the other replica, which their clients have not seen.
	c.heal()
	c.wantMark(0, InexactDelete)
	c.want(0, 43)
	c.put(0, c.read(0), 43)
	c.wantMark(0, "")
}

// A correction of 13 to 3 meets writes that have applied the lost delete, and subtracts the 10 from their value again.
func TestCorrectionOfLostDeleteIsMarked(t *testing.T) {
	for _, maxSiblings := range []int{16, 1} {
		c := startMergingAt(t, 10)
		c.resolver.MergesDeletes, c.options.MaxSiblings = false, maxSiblings
		bob := c.read(0)
		c.put(0, c.read(0))
		carol := c.read(0)
		c.put(0, bob, 13)
		marked := c.read(0)
		c.put(0, carol, 5)
		c.sell(0, 1)
		c.put(0, marked, 3)
		if h := c.read(0); h.value[0] != 3+5+1 && h.inexact != InexactDelete {
			t.Errorf("got %v with the mark %q", h.value, h.inexact)
		}
		c.put(0, c.read(0), 9)
		c.wantMark(0, "")
	}
}

func TestConcurrentCorrectionKeepsNameOfMark(t *testing.T) {
	for mergesDeletes, want := range map[bool]string{false: InexactNoContext, true: ""} {
		for _, isStored := range []bool{false, true} {
			c := startMergingAt(t, 10)
			c.resolver.MergesDeletes = mergesDeletes
			c.put(0, held{}, 7)
			if isStored {
				assert.OK(t, c.update(0, incrementOperation("a/1", 0)))
			}
			first, second := c.read(0), c.read(0)
			wantEqual(t, first.inexact, InexactNoContext)
			c.put(0, first, 20)
			c.sell(0, 2)
			c.wantMark(0, "")
			c.put(0, second, 30)
			c.wantMark(0, want)
		}
	}
}

// Ann has read a value before its deadline, and Bob has found it missing. Both write it after the deadline.
func TestExpiredValueBesideItsSuccessorIsMarked(t *testing.T) {
	for bobsNode := range 2 {
		c := newMergingCluster(t).atFormat8()
		c.ttl = 1000
		c.put(0, c.read(0), 5)
		c.heal()
		ann := c.read(0)
		c.seconds = 2000
		bob := c.read(bobsNode)
		c.put(0, ann, 6)
		c.put(bobsNode, bob, 1)
		c.heal()
		c.want(0, 7)
		c.wantMark(0, InexactExpired)
	}
}

func TestReplacementEndsMarkUnlessTooFarBehind(t *testing.T) {
	for operations, want := range map[int]string{0: "", 3: "", fork.LongDots + 1: InexactDelete} {
		c := startMergingAt(t, 10)
		loseDelete(c)
		marked := c.read(0)
		for i := range operations {
			assert.OK(t, c.update(0, incrementOperation(fmt.Sprint("a/", i), 0)))
		}
		c.mustSend(0, c.replacement(marked, 20))
		c.want(0, byte(20+operations))
		c.wantMark(0, want)
	}
}

func TestDeleteEndsMark(t *testing.T) {
	c := startMergingAt(t, 10)
	loseDelete(c)
	c.put(1, c.read(1)) // concurrent with the checkpoint
	c.heal()
	c.want(0)
	c.wantMark(0, "")
}

func TestMarkEndsWithItsLifetime(t *testing.T) {
	c := startMergingAt(t, 10)
	c.options.NowMs = 1000
	loseDelete(c)
	halfMs := uint64(c.options.MarkLifetime.Milliseconds()) / 2
	for i, want := range []string{InexactDelete, ""} {
		c.options.NowMs += halfMs
		assert.OK(t, c.update(0, incrementOperation(fmt.Sprint("a/", i), 0)))
		c.wantMark(0, want)
	}
}

func TestReusedContext(t *testing.T) {
	for _, between := range []int{0, 50, fork.PageDots + 1} {
		c := startMergingAt(t, 10)
		form := c.read(0)
		wantEqual(t, c.put(0, form, 12).inexact, "")
		wantEqual(t, c.put(0, form, 12).inexact, "") // a retry
		for i := range between {
			assert.OK(t, c.update(0, incrementOperation(fmt.Sprint("a/", i), 1)))
		}
		wantEqual(t, c.put(0, form, 13).inexact, InexactReused)
		wantEqual(t, c.read(0).value[0], 15)
		c.wantMark(0, "") // the client has been told
	}
}

func TestReusedContextOnTwoSides(t *testing.T) {
	for _, later := range []int{0, 3} {
		c := startMergingAt(t, 10)
		form := c.read(0)
		for node := range 2 {
			wantEqual(t, c.put(node, form, byte(12+node)).inexact, "")
			c.sell(node, later)
		}
		c.heal()
		c.wantMark(0, InexactReused)
	}
}

func TestReplacementsMayShareContext(t *testing.T) {
	c := startMergingAt(t, 10)
	form := c.read(0)
	for _, value := range []byte{12, 13} {
		wantEqual(t, c.mustSend(0, c.replacement(form, value)).inexact, "")
	}
	c.want(0, 13)
	c.wantMark(0, "")
}

func TestRefusedMergeIsMarked(t *testing.T) {
	for _, maxSiblings := range []int{16, 1} { // merged by the reader, and by the queue
		c := startMergingAt(t, 9)
		c.options.MaxSiblings = maxSiblings
		c.resolver.Refuses = func(v causal.Value) (bool, error) { return v.Bytes[0] > 10, nil }
		first, second := c.read(0), c.read(0)
		c.put(0, first, 10)
		c.wantMark(0, "")
		c.put(0, second, 10)
		c.wantMark(0, InexactInvalid)
		c.put(0, c.read(0), 10)
		c.wantMark(0, "")
	}
}

// Without the verdict, an invalid value would be returned without its mark.
func TestMergeFailsIfItsCheckDoes(t *testing.T) {
	c := startMergingAt(t, 9)
	first, second := c.read(0), c.read(0)
	c.put(0, first, 10)
	c.put(0, second, 10)
	c.resolver.Refuses = func(causal.Value) (bool, error) { return false, context.DeadlineExceeded }
	if h, err := c.tryRead(0); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, %v; want the error of the check", h.value, err)
	}
}

// A put has neither a deadline nor an idempotency key, and is repeated after the key has expired.
func TestPossibleRetryOfExpiredWriteIsMarked(t *testing.T) {
	for later, want := range map[int]string{3: "", 40: InexactExpired} {
		c := startMergingAt(t, 10)
		w := c.write(c.read(0), []byte{11})
		c.mustSend(0, w)
		c.ttl = 10
		c.sell(0, later)
		c.seconds = 20
		c.sweep(0)
		wantEqual(t, c.mustSend(0, w).inexact, want)
	}
}

func TestExpiredValueInSameCommitGroupIsMarked(t *testing.T) {
	c := newMergingCluster(t).atFormat8()
	c.ttl = 1000
	c.put(0, c.read(0), 5)
	ann := c.read(0)
	c.seconds = 2000
	p := NewPlanner(c.replayer(0), c.options)
	for _, w := range []Write{c.write(ann, []byte{6}), c.write(c.read(0), []byte{1})} {
		_, err := p.Put(w)
		assert.OK(t, err)
	}
	c.commit(0, p)
	c.want(0, 7)
	c.wantMark(0, InexactExpired)
}

// refuseAbove makes the cluster's keyspace strict.
func refuseAbove(c *testCluster, limit byte) {
	c.resolver.Validates = true
	c.resolver.Refuses = func(v causal.Value) (bool, error) { return v.Bytes[0] > limit, nil }
}

// InexactInvalid ends when the value is valid again. If it replaced another mark, that would end unseen.
func TestInvalidValueKeepsOtherMark(t *testing.T) {
	set := func(key string, n byte) Operation {
		return Operation{Key: causal.ParseOperationKey(key), Apply: func(causal.Value) (causal.Value, error) { return causal.Value{Bytes: []byte{n}}, nil }}
	}
	for name, makeInvalid := range map[string]func(c *testCluster, early held){
		"late put": func(c *testCluster, early held) {
			c.options.Checkpoints = false // readers merge it
			c.put(0, early, 90)
			c.options.Checkpoints = true
		},
		"operation": func(c *testCluster, _ held) { assert.OK(c.t, c.update(0, set("a/1", 120))) },
		"change document": func(c *testCluster, _ held) {
			p := NewPlanner(c.replayer(0), c.options)
			_, err := p.Update(Operation{Key: causal.ParseOperationKey("a/1"), Apply: func(current causal.Value) (causal.Value, error) {
				return p.Rebase(current, causal.Value{Bytes: []byte{10}}, causal.Value{Bytes: []byte{90}})
			}})
			assert.OK(c.t, err)
			c.commit(0, p)
		},
		"later operation on a replica without the mark": func(c *testCluster, _ held) {
			c.options.NowMs += 1000
			assert.OK(c.t, c.update(2, set("a/1", 110)))
			c.wantMark(2, InexactInvalid)
			c.join(0, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startMergingAt(t, 10)
			early := c.read(0)
			c.resolver.MergesDeletes = false
			c.put(0, early)
			c.sell(1, 40)
			c.join(0, 1)
			c.checkpoint(0)
			refuseAbove(c, 100)
			makeInvalid(c, early)
			if got := c.read(0).value[0]; got <= 100 {
				t.Fatalf("the value %d is valid", got)
			}
			c.wantMark(0, InexactDelete)
			assert.OK(t, c.update(0, set("a/2", 50)))
			c.wantMark(0, InexactDelete)
		})
	}
}

func TestInvalidValueIsMarkedWhenOtherMarkEnds(t *testing.T) {
	c := startMergingAt(t, 10)
	c.options.NowMs = 1000
	loseDelete(c)
	c.heal()
	c.resolver.Refuses = func(v causal.Value) (bool, error) { return v.Bytes[0] > 51, nil }
	for node := range 2 {
		assert.OK(t, c.update(node, incrementOperation(fmt.Sprint("a/", node), 0)))
	}
	c.heal()
	c.want(0, 52)
	c.wantMark(0, InexactDelete)
	c.options.NowMs += uint64(c.options.MarkLifetime.Milliseconds())
	assert.OK(t, c.update(0, incrementOperation("a/2", 0)))
	c.wantMark(0, InexactInvalid)
}

// InexactUnverified is not stored, so it must not hide a reason that arises later in the same merge.
func TestUnverifiedResolverKeepsOtherMark(t *testing.T) {
	c := startMergingAt(t, 10)
	c.resolver.Unverified = true
	form := c.read(0)
	c.sell(2, 1)
	c.put(0, form, 12)
	c.put(1, form, 13)
	c.heal()
	c.wantMark(0, InexactReused)
}
