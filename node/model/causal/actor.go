package causal

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
)

// NodeID is the durable identity of a disk, a random UUID. A wiped, restored or cloned disk gets a
// new NodeID, so that it cannot reuse a dot.
type NodeID [16]byte

// String returns the first four bytes in hex, for logs.
func (n NodeID) String() string { return hex.EncodeToString(n[:4]) }

// Actor issues the dots of one key on one disk. Incarnation increases on every start that does not
// provably follow a graceful shutdown. Seq comes from a durable counter, and changes whenever the
// disk recreates the object.
type Actor struct {
	Node        NodeID
	Incarnation uint32
	Seq         uint64
}

// Compare orders actors by node, incarnation and sequence.
func (a Actor) Compare(b Actor) int {
	if a.Node != b.Node {
		return bytes.Compare(a.Node[:], b.Node[:])
	}
	if c := cmp.Compare(a.Incarnation, b.Incarnation); c != 0 {
		return c
	}
	return cmp.Compare(a.Seq, b.Seq)
}

// IsZero reports whether a is the zero Actor.
func (a Actor) IsZero() bool { return a == Actor{} }

// String returns node.incarnation.sequence, as used in logs, explain and JSON. A deferring actor has
// its owner's name, followed by "d", and a minority actor by "m".
func (a Actor) String() string {
	if a.Defers() {
		return a.owner().String() + "d"
	}
	if a.InMinority() {
		a.Seq &^= minorityBit
		return a.String() + "m"
	}
	return fmt.Sprintf("%s.%d.%d", a.Node, a.Incarnation, a.Seq)
}

// Dot permanently identifies one write of one key. Counters start at 1.
type Dot struct {
	Actor   Actor
	Counter uint64
}

// String returns actor:counter.
func (d Dot) String() string { return fmt.Sprintf("%s:%d", d.Actor, d.Counter) }

// Compare orders dots by actor, then counter.
func (d Dot) Compare(e Dot) int {
	if c := d.Actor.Compare(e.Actor); c != 0 {
		return c
	}
	return cmp.Compare(d.Counter, e.Counter)
}

// Seen is one entry of a Context: every dot of Actor up to and including Counter.
type Seen struct {
	Actor   Actor
	Counter uint64
}

// Context is a version vector: the set of dots that have been seen, whether live or superseded. It
// is sorted by actor, without duplicates or zero counters. The zero value is empty. A context is
// never truncated by size or age, because that would lose acknowledged writes.
type Context []Seen

// maxLinearSearch is the context length up to which a linear search beats a binary search.
const maxLinearSearch = 8

// Counter returns the last counter seen of an actor, 0 if none.
func (c Context) Counter(a Actor) uint64 {
	if len(c) <= maxLinearSearch {
		for i := range c {
			if c[i].Actor == a {
				return c[i].Counter
			}
		}
		return 0
	}
	if i, ok := c.find(a); ok {
		return c[i].Counter
	}
	return 0
}

func (c Context) find(a Actor) (int, bool) {
	return slices.BinarySearchFunc(c, a, func(s Seen, a Actor) int { return s.Actor.Compare(a) })
}

// Contains reports whether the dot has been seen.
func (c Context) Contains(d Dot) bool { return d.Counter <= c.Counter(d.Actor) }

// Join returns the smallest context that covers both c and o.
func (c Context) Join(o Context) Context {
	switch {
	case len(o) == 0, len(c) <= maxLinearSearch && c.Covers(o):
		return c
	case len(c) == 0, len(o) <= maxLinearSearch && o.Covers(c):
		return o
	}
	out := make(Context, 0, len(c)+len(o))
	i, j := 0, 0
	for i < len(c) && j < len(o) {
		switch k := c[i].Actor.Compare(o[j].Actor); {
		case k < 0:
			out = append(out, c[i])
			i++
		case k > 0:
			out = append(out, o[j])
			j++
		default:
			out = append(out, Seen{c[i].Actor, max(c[i].Counter, o[j].Counter)})
			i++
			j++
		}
	}
	out = append(out, c[i:]...)
	return append(out, o[j:]...)
}

// dots returns all dots that have been seen.
func (c Context) dots() Dots {
	out := make(Dots, len(c))
	for i, s := range c {
		out[i] = Range{s.Actor, 1, s.Counter}
	}
	return out
}

// With returns c with d and all earlier dots of its actor seen.
func (c Context) With(d Dot) Context {
	i, ok := c.find(d.Actor)
	if !ok {
		return slices.Concat(c[:i], Context{Seen(d)}, c[i:])
	}
	c = slices.Clone(c)
	c[i].Counter = max(c[i].Counter, d.Counter)
	return c
}

// Covers reports whether c has seen everything that o has.
func (c Context) Covers(o Context) bool {
	for _, s := range o {
		if c.Counter(s.Actor) < s.Counter {
			return false
		}
	}
	return true
}

// Equal reports whether both have seen the same dots.
func (c Context) Equal(o Context) bool { return slices.Equal(c, o) }

// valid reports whether c is in canonical form.
func (c Context) valid() bool {
	for i, s := range c {
		if s.Counter == 0 || s.Counter > maxCounter || (i > 0 && c[i-1].Actor.Compare(s.Actor) >= 0) {
			return false
		}
	}
	return true
}

// maxCounter bounds counters far below overflow.
const maxCounter = 1 << 62
