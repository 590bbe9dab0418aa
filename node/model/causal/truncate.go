package causal

import (
	"cmp"
	"slices"
)

// A node writes as a new actor after each unclean shutdown, so repeated crashes fill a key's
// context with inactive actors. This file limits the size of context tokens until garbage
// collection removes those actors.

// Within shortens the context of b to limit bytes by dropping the oldest actors of each disk. It
// never drops an actor with a dot in keep, the versions that the client was shown.
//
// Claiming fewer dots loses no data. A replica that still has a dropped actor's value keeps it as a
// sibling of the next write, until it joins with a replica where the value is superseded.
func (b Basis) Within(limit int, keep Dots) Basis {
	excess := -limit
	size := make([]int, len(b.Context))
	for i, s := range b.Context {
		size[i] = len(AppendContext(nil, Context{s})) - 1
		excess += size[i]
	}
	if excess <= 0 {
		return b
	}
	// later[i] is the number of newer actors on the same disk.
	later, order := make([]int, len(b.Context)), make([]int, 0, len(b.Context))
	for i := len(b.Context) - 1; i >= 0; i-- {
		if i+1 < len(b.Context) && b.Context[i].Actor.Node == b.Context[i+1].Actor.Node {
			later[i] = later[i+1] + 1
		}
		if !slices.ContainsFunc(keep, func(r Range) bool { return r.Actor == b.Context[i].Actor }) {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(later[j], later[i]) })
	gone := make([]bool, len(b.Context))
	for _, i := range order {
		if excess <= 0 {
			break
		}
		gone[i] = true
		excess -= size[i]
	}
	kept := make(Context, 0, len(b.Context))
	for i, s := range b.Context {
		if !gone[i] {
			kept = append(kept, s)
		}
	}
	return Basis{Context: kept, Dots: b.Dots}
}
