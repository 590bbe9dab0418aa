package replay

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// forkBeforeFormat8 stores a fork whose time order gives 2 in field 0. Earlier releases have shown 1.
func forkBeforeFormat8(c *testCluster) {
	c.format = 0
	c.set(0, 0, 1)
	c.set(1, 0, 2)
	c.set(0, 1, 9)
	c.format = causal.InTimeOrder
}

func TestForkOfTwoFormats(t *testing.T) {
	for name, test := range map[string]struct {
		run  func(c *testCluster)
		want []byte
	}{
		"later writes follow their times": {want: []byte{0, 7, 2, 9}, run: func(c *testCluster) {
			c.format = 0
			c.set(0, 1, 6)
			c.set(1, 1, 7)
			c.format = causal.InTimeOrder
			c.set(0, 2, 1)
			c.set(1, 2, 2)
			c.set(0, 3, 9)
		}},
		"the shown value stays": {want: []byte{1, 9, 2, 9}, run: func(c *testCluster) {
			forkBeforeFormat8(c)
			c.set(0, 2, 1)
			c.set(1, 2, 2)
			c.set(0, 3, 9)
		}},
		"it stays beside one write": {want: []byte{1, 9, 2, 0}, run: func(c *testCluster) {
			forkBeforeFormat8(c)
			c.set(2, 2, 2)
		}},
		"it stays beside an earlier write": {want: []byte{1, 9, 2, 0}, run: func(c *testCluster) {
			c.set(2, 2, 2)
			forkBeforeFormat8(c)
		}},
		"one side has missed the activation": {want: []byte{2, 9, 0, 0}, run: func(c *testCluster) {
			c.set(0, 0, 1)
			c.format = 0
			c.set(1, 0, 2)
			c.format = causal.InTimeOrder
			c.set(0, 1, 9)
		}},
		"that side writes last": {want: []byte{2, 9, 0, 0}, run: func(c *testCluster) {
			c.format = 0
			c.set(1, 0, 1)
			c.format = causal.InTimeOrder
			c.set(0, 0, 2)
			c.format = 0
			c.set(1, 1, 9)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := fieldCluster(t)
			test.run(c)
			c.heal()
			c.want(0, test.want...)
			wantEqual(t, c.read(0).inexact, "")
			c.checkpoint(0)
			c.want(0, test.want...)
		})
	}
}

// A wrong resolver loses a sale, and a redo adds it. Meanwhile the other side of a split changes the status.
func TestForkWithRedo(t *testing.T) {
	countAndStatus := func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		sum, _ := sumCounters(base, a, b)
		value, err := latestWins(base, a, b)
		value.Bytes[0] = sum.Bytes[0]
		return value, err
	}
	for name, pauses := range map[string]bool{"at once": false, "in steps": true} {
		t.Run(name, func(t *testing.T) {
			c := fieldCluster(t)
			c.set(0, 1, 1)
			c.set(2, 1, 2)
			c.sell(2, 3)
			first, second := c.read(0), c.read(0)
			c.put(0, first, increment(first.value, 0)...)
			c.put(0, second, increment(second.value, 0)...)
			c.sell(0, 1)
			c.want(0, 2, 1, 0, 0)

			c.resolver.Merge = countAndStatus
			redo := c.write(c.read(0), []byte{3, 1, 0, 0})
			redo.Flags = 0
			c.mustSend(0, redo)
			for range 40 {
				c.setByOperation(0, 2, 9)
			}
			c.heal()
			versions := 0
			c.options.Pause = func() bool { versions++; return pauses && versions%3 == 0 }
			for steps := 0; !c.setByOperation(0, 3, 1); steps++ {
				if steps == 100 {
					t.Fatal("the steps make no progress")
				}
			}
			c.want(0, 6, 2, 9, 1)
			wantEqual(t, c.read(0).inexact, "")
		})
	}
}

func TestEqualCreationsOfTwoFormats(t *testing.T) {
	c := newMergingCluster(t)
	c.format = 0
	c.put(0, held{}, 30)
	c.sell(0, 2)
	c.format = causal.InTimeOrder
	c.create(1, true, 30)
	c.create(2, true, 30)
	c.sell(2, 1)
	c.heal()
	c.want(0, 33)
}

type rejection struct{ error }

func (rejection) RejectsInput() bool { return true }

func TestUnreadableValueInFork(t *testing.T) {
	const unreadable = 99
	for name, test := range map[string]struct {
		failure       error
		isOverwritten bool
		isMerged      bool
	}{
		"overwritten":        {rejection{errors.New("not JSON")}, true, true},
		"still there":        {rejection{errors.New("not JSON")}, false, false},
		"the node's failure": {errors.New("timeout"), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := fieldCluster(t)
			c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
				if a.Bytes[0] == unreadable || b.Bytes[0] == unreadable {
					return causal.Value{}, test.failure
				}
				return latestWins(base, a, b)
			}
			c.set(1, 1, 5)
			c.set(0, 0, unreadable)
			if test.isOverwritten {
				c.set(0, 0, 7)
			}
			c.heal()
			h, err := c.tryRead(0)
			if !test.isMerged {
				wantError(t, err, test.failure)
				return
			}
			assert.OK(t, err)
			wantEqual(t, h.inexact, InexactUnordered)
			c.set(1, 2, 1)
			c.put(0, h, 7, 5, 0, 1)
			c.heal()
			c.want(0, 7, 5, 1, 1)
		})
	}
}

// The earlier order must not double a seed.
func TestEqualCreationsOutOfOrder(t *testing.T) {
	for _, sales := range []int{0, 1} {
		c := newMergingCluster(t)
		c.create(0, true, 30)
		c.sell(0, 2)
		c.create(1, true, 30)
		c.sell(1, sales)
		c.heal()
		r := c.replayer(0)
		r.skipsTimeOrder = true
		s, err := r.Merge()
		assert.OK(t, err)
		wantEqual(t, s.Value.Bytes[0], byte(32+sales))
	}
}

// A keyspace from an earlier release goes on merging its old siblings without a base, but no new write.
func TestNewWriteBesideLegacySibling(t *testing.T) {
	for _, isNew := range []bool{false, true} {
		c := newMergingCluster(t)
		c.resolver.NeedsBase = true
		if !isNew {
			c.format = 0
		}
		for node, value := range []byte{7, 50, 9} {
			o, _ := causal.Object{}.Put(nil, c.actors[node], causal.Value{Bytes: []byte{value}})
			c.store(node, o)
		}
		c.store(0, c.objects[0].Join(c.objects[2]))
		c.put(0, c.issue(nil, NewToken(causal.TokenSiblings, c.objects[0])), 16)
		c.store(0, c.objects[0].Join(c.objects[1]))
		h, err := c.tryRead(0)
		if isNew {
			wantError(t, err, ErrHistory)
		} else {
			wantEqual(t, h.inexact, InexactLegacy)
		}
	}
}
