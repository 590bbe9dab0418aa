package ring

import "slices"

// A join takes tokens away from members, which can give replicas to others than the newcomer. If a3 takes the token
// of b1 in the walk a1 b1 c1 a2 b2, then b2 becomes the primary in zone b. A full disk cannot take that replica.
//
// An inserted member takes the same tokens, but their former owners stay in the walk behind it: a1 a3 b1 c1 a2 b2.
// The others keep their order, so none moves up in any preference list, whatever the zones and N are.
//
// The search for balance ignores the former owners. The next ordinary step that moves tokens therefore drops them,
// and yields the same ring as if no member had been inserted.

// updateDisplaced ends a step. from holds the token owners before the step assigned any.
func (a *assignment) updateDisplaced(from []int32, newcomer int32) {
	inserted := newcomer != noMember && a.record[newcomer].Inserted
	if !inserted {
		if !slices.Equal(from, a.own) {
			clear(a.displaced)
		}
		return
	}
	for p, former := range from {
		if former != noMember && former != a.own[p] {
			a.displaced[p] = append(a.displaced[p], former)
		}
	}
}

// renameDisplaced gives the positions of a departed member to its replacement, which may be noMember.
func (a *assignment) renameDisplaced(left, replacement int32) {
	if replacement == noMember {
		clear(a.displaced)
	}
	for _, owners := range a.displaced {
		for i, owner := range owners {
			if owner == left {
				owners[i] = replacement
			}
		}
	}
}
