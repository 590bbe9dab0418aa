package replay

import (
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// create stores a put without a context, with an idempotency key of its own, as the queue of a strict keyspace does.
func (c *testCluster) create(node int, knowsAbsence bool, value ...byte) {
	c.t.Helper()
	w := c.write(held{}, value)
	w.ID, w.Keyed = w.Token.WriteID(fmt.Sprint(c.clock), w.Value), true
	w.Flags |= causal.Creates
	w.KnowsAbsence = knowsAbsence
	p := NewPlanner(c.replayer(node), c.options)
	_, err := p.Put(w)
	assert.OK(c.t, err)
	c.commit(node, p)
}

func TestCreations(t *testing.T) {
	remove := func(c *testCluster, node int) { c.put(node, c.read(node)) }
	reseed := func(c *testCluster, rounds int) {
		c.create(0, true, 30)
		c.create(1, true, 30)
		for i := range 2 * rounds {
			remove(c, i%2)
			c.create(i%2, true, 30)
		}
	}
	for name, test := range map[string]struct {
		run  func(c *testCluster)
		want []byte
		mark string
	}{
		"different ones add up": {want: []byte{90}, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.create(1, true, 60)
		}},
		"equal ones count once": {want: []byte{35}, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.sell(0, 2)
			c.create(1, true, 30)
			c.sell(1, 3)
			c.create(2, true, 30)
		}},
		"after a shared delete": {want: []byte{31}, run: func(c *testCluster) {
			c.create(0, true, 30)
			remove(c, 0)
			c.heal()
			c.create(0, true, 30)
			c.create(1, true, 30)
			c.sell(1, 1)
		}},
		"an equal one was deleted before": {want: []byte{30}, run: func(c *testCluster) {
			c.create(0, true, 30)
			remove(c, 0)
			c.create(1, false, 30)
		}},
		"one side deletes the seed, and seeds again": {want: []byte{31}, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.create(1, true, 30)
			remove(c, 0)
			c.create(0, true, 30)
			c.sell(1, 1)
		}},
		"the later side does that": {want: []byte{30}, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.create(1, true, 30)
			remove(c, 1)
			c.create(1, true, 30)
		}},
		"both sides do that": {want: []byte{30}, run: func(c *testCluster) { reseed(c, 5) }},
		"both sides do that too often": {want: []byte{30}, mark: InexactNoContext, run: func(c *testCluster) {
			c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
				v, err := sumCounters(base, a, b)
				if (a.Deleted || b.Deleted) && v.Bytes[0] == 0 {
					v = v.Tombstone()
				}
				return v, err
			}
			reseed(c, fork.MaxCreationEvents)
		}},
		"a delete of another value spares the seed": {want: []byte{30}, run: func(c *testCluster) {
			c.create(0, true, 30)
			remove(c, 0)
			c.create(0, true, 5)
			c.create(1, true, 30)
			remove(c, 0)
			c.create(2, true, 30)
		}},
		"both are deleted": {want: []byte{2}, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.create(1, true, 30)
			c.join(2, 0)
			c.sell(2, 2)
			remove(c, 0)
			remove(c, 1)
		}},
		"fallbacks have missed an older key": {want: []byte{91}, mark: InexactNoContext, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.sell(0, 1)
			c.create(1, false, 60)
		}},
		"fallbacks seed an older key again": {want: []byte{31}, mark: InexactNoContext, run: func(c *testCluster) {
			c.create(0, true, 30)
			c.sell(0, 1)
			c.create(1, false, 30)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMergingCluster(t)
			test.run(c)
			c.heal()
			c.want(0, test.want...)
			wantEqual(t, c.read(0).inexact, test.mark)
		})
	}
}

// The receipt of the first attempt may not have reached this replica.
func TestRetryOfDeletedCreation(t *testing.T) {
	c := newMergingCluster(t)
	w := c.write(held{}, []byte{30})
	w.ID, w.Keyed, w.KnowsAbsence = w.Token.WriteID("seed", w.Value), true, true
	w.Flags |= causal.Creates
	attempt := func() {
		p := NewPlanner(c.replayer(0), c.options)
		_, err := p.Put(w)
		assert.OK(t, err)
		c.commit(0, p)
	}
	attempt()
	c.put(0, c.read(0))
	attempt()
	c.want(0)
}

// Puts without a context from before a keyspace had a resolver are no creations: the second may have met the first.
func TestOldPutsWithoutContextDoNotAddUp(t *testing.T) {
	c := newMergingCluster(t)
	c.resolver.RequiresBase = true
	o := c.objects[0]
	for _, n := range []byte{5, 7} {
		o, _ = o.PutWithHistory(causal.Basis{}, c.actors[0], causal.Value{Bytes: []byte{n}})
	}
	c.store(0, o)
	_, err := c.tryRead(0)
	wantError(t, err, ErrHistory)
}
