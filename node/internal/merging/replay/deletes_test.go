package replay

import (
	"fmt"
	"testing"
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
