package replay

import (
	"fmt"
	"maps"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

func TestConcurrentDeletesOverlap(t *testing.T) {
	for _, between := range []int{0, 1, 50} { // sales between the two reads
		for first := range 2 {
			t.Run(fmt.Sprintf("%d sales, reader %d first", between, first), func(t *testing.T) {
				c := startAt(t, 5)
				c.resolver.MergesDeletes = true
				reads := []held{c.read(0)}
				c.sell(0, between)
				reads = append(reads, c.read(0))
				c.put(0, reads[first])
				c.sell(0, 3)
				after := c.put(0, reads[1-first])
				c.want(0, 3)
				c.put(0, after, 4)
				c.want(0, 7)
			})
		}
	}
}

func TestBothSidesDeleteAndCreate(t *testing.T) {
	for _, mergesDeletes := range []bool{true, false} {
		for _, sales := range []int{1, 50} {
			c := startAt(t, 5)
			c.resolver.MergesDeletes = mergesDeletes
			for node := range 2 {
				c.sell(node, node)
				c.put(node, c.read(node))
				c.sell(node, sales)
			}
			c.heal()
			c.want(0, byte(2*sales))
		}
	}
}

func TestRetryBetweenDeletesOfBothSides(t *testing.T) {
	for deleteFirst, want := range map[bool]byte{true: 1 + 2*3, false: 2 * 3} {
		c := startAt(t, 5)
		c.resolver.MergesDeletes = true
		for node := range 2 {
			if deleteFirst {
				c.put(node, c.read(node))
			}
			wantError(t, c.update(node, incrementOperation("a/1", 0)), nil)
			if !deleteFirst {
				c.put(node, c.read(node))
			}
			c.sell(node, 3)
		}
		c.heal()
		c.want(0, want)
	}
}

// An isolated replica has the first attempt of a put, and two attempts of a delete whose client has read the put's
// retry. The checkpoint of the two tombstones must not make that retry look too old to matter.
func TestMergedDeletesHideNoRetry(t *testing.T) {
	c := newCluster(t)
	c.clock = 2 * retryWindowMs
	c.resolver.MergesDeletes = true
	c.options.DeferWrites = true
	c.put(0, c.read(0), 1)
	c.heal()
	before := c.read(0)
	c.put(0, before, 4)
	c.put(1, before, 4)
	c.sell(1, 1)
	latest := c.read(1)

	otherSide := maps.Clone(c.log.versions)
	maps.DeleteFunc(c.log.versions, func(d causal.Dot, _ causal.Version) bool { return d.Actor == c.actors[1] })
	c.log.incomplete = true
	for range 2 {
		p := NewPlanner(c.replayer(0), c.options)
		p.Begin()
		_, err := p.Put(c.write(latest, nil))
		assert.OK(t, err)
		c.commit(0, p)
	}
	c.checkpoint(0)
	c.checkpoint(0) // must go on leaving out the put
	for _, v := range c.log.versions {
		if v.TimeMs < 2*retryWindowMs {
			t.Errorf("the %v %v has the time %d", v.Change().Kind, v.Label, v.TimeMs)
		}
	}

	maps.Copy(c.log.versions, otherSide)
	c.log.incomplete = false
	c.heal()
	c.want(0)
}
