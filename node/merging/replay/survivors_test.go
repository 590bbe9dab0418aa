package replay

import (
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// deleteAll sends a delete without a context.
func (c *testCluster) deleteAll(node int) {
	w := c.write(c.read(node), nil)
	w.Flags |= causal.DeletesAll
	c.mustSend(node, w)
}

func TestSurvivorsAreMarked(t *testing.T) {
	// Each case begins with 10 on all replicas, which late has read.
	for name, test := range map[string]struct {
		play func(c *testCluster, late held)
		// want and isMarked are for storage format 8. From format 9 on, the delete also removes the earlier writes that it has not
		// seen, and leaves the value afterEarlier, unless that is nil.
		want         []byte
		isMarked     bool
		afterEarlier []byte
	}{
		"a late put": {func(c *testCluster, late held) {
			c.deleteAll(0)
			c.put(0, late, 11)
		}, []byte{1}, true, nil},
		"a put on another replica": {func(c *testCluster, late held) {
			c.put(1, late, 11)
			c.deleteAll(0)
		}, []byte{1}, true, []byte{}},
		"an operation on another replica": {func(c *testCluster, _ held) {
			assert.OK(c.t, c.update(1, incrementOperation("a/1", 0)))
			c.deleteAll(0)
		}, []byte{1}, true, []byte{}},
		"many writes on both sides": {func(c *testCluster, _ held) {
			c.deleteAll(0)
			c.sell(0, 50)
			c.sell(1, 50)
		}, []byte{100}, true, nil},
		"a late put after a long history": {func(c *testCluster, late held) {
			c.deleteAll(0)
			for i := range fork.PageDots + 1 {
				assert.OK(c.t, c.update(0, incrementOperation(fmt.Sprint("a/", i), 1)))
			}
			c.put(0, late, 11)
		}, []byte{1, 1}, true, nil},
		"a put beside a checkout": {func(c *testCluster, late held) {
			c.put(1, c.read(1))
			c.put(1, late, 11)
			c.deleteAll(0)
		}, []byte{1}, true, []byte{}},
		"a change of what a checkout has left": {func(c *testCluster, late held) {
			c.sell(0, 2)
			c.heal()
			c.put(1, late)
			c.sell(1, 1)
			c.deleteAll(0)
		}, []byte{1}, true, []byte{}},
		"a delete with a context": {func(c *testCluster, late held) {
			c.put(0, c.read(0))
			c.put(0, late, 11)
		}, []byte{1}, false, nil},
		"a new value": {func(c *testCluster, _ held) {
			c.deleteAll(0)
			c.heal()
			c.sell(0, 2)
			c.sell(1, 3)
		}, []byte{5}, false, nil},
		"a new value on each side": {func(c *testCluster, _ held) {
			for node := range 2 {
				c.sell(node, 1)
				c.deleteAll(node)
				c.sell(node, 2)
			}
		}, []byte{4}, false, []byte{2}},
		"a new value without a context": {func(c *testCluster, _ held) {
			c.deleteAll(0)
			c.put(0, c.put(0, held{}, 3), 4)
		}, []byte{4}, false, nil},
		"a change of a replacement": {func(c *testCluster, _ held) {
			c.sell(1, 1)
			c.replace(1, 20)
			c.sell(1, 1)
			c.deleteAll(0)
		}, []byte{21}, false, []byte{}},
		"the retry of a deleted put": {func(c *testCluster, late held) {
			w := c.write(late, []byte{11})
			c.mustSend(0, w)
			c.mustSend(1, w)
			c.deleteAll(0)
			c.sell(0, 2)
		}, []byte{2}, false, nil},
		"a put that has seen the mark": {func(c *testCluster, late held) {
			c.deleteAll(0)
			c.put(0, late, 11)
			c.join(1, 0)
			c.put(0, c.read(0), 7)
			assert.OK(c.t, c.update(1, incrementOperation("a/1", 0)))
		}, []byte{8}, false, nil},
	} {
		for i, maxSiblings := range []int{16, 1, 16, 1} { // merged by the reader, and by the queue
			t.Run(fmt.Sprint(name, "/", i), func(t *testing.T) {
				c, test := newMergingCluster(t), test
				if i >= 2 {
					c.atFormat8()
				} else if test.afterEarlier != nil {
					test.want, test.isMarked = test.afterEarlier, false
				}
				c.put(0, c.read(0), 10)
				c.heal()
				c.options.MaxSiblings = maxSiblings
				test.play(c, c.read(0))
				c.heal()
				mark := map[bool]string{true: InexactDelete}[test.isMarked]
				for range 2 {
					c.want(0, test.want...)
					c.wantMark(0, mark)
					c.checkpoint(0)
				}
			})
		}
	}
}
