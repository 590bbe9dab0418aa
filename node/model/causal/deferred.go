package causal

import "math"

// A deferred write is stored while the versions that its client had read are on the other side of a
// network partition. It waits beside the other siblings: it supersedes none of them, and its history
// does not enter the object's context. It is thus plain from the object alone whether that history
// has arrived.
//
// Deferred writes get their dots from a second actor. With the first, each of them would leave a gap
// in the histories of all later writes.

// objectV4 is objectV3 with deferring actors, KindBundle and Value.OwnTTL. The layout is the same, but
// earlier releases would take a bundle for an exact value, and must reject the object.
const objectV4 = 4

// deferringBit distinguishes the Seq of a deferring actor from that of its owner.
const deferringBit = 1 << 62

// Defers reports whether a issues the dots of deferred writes.
func (a Actor) Defers() bool { return a.Seq&deferringBit != 0 }

// deferring returns the actor with which the owner of a stores deferred writes.
func (a Actor) deferring() Actor {
	a.Seq |= deferringBit
	return a
}

// owner reverses deferring, and returns any other actor unchanged.
func (a Actor) owner() Actor {
	a.Seq &^= deferringBit
	return a
}

// Deferred reports whether v is a deferred write or a bundle of them.
func (v *Version) Deferred() bool {
	return len(v.Label) == 1 && v.Label[0].From == v.Label[0].To && v.Label[0].Actor.Defers()
}

// IsBundle reports whether v stands for deferred writes, so that its value is not exact.
func (v *Version) IsBundle() bool { return v.History != nil && v.History.Kind == KindBundle }

// HasDeferred reports whether a sibling is a deferred write or a bundle of them.
func (o Object) HasDeferred() bool {
	for i := range o.Versions {
		if o.Versions[i].Deferred() {
			return true
		}
	}
	return false
}

// Awaited returns the deferred siblings whose history has not arrived, and the dots that they lack.
func (o Object) Awaited() (siblings, missing Dots) {
	for i := range o.Versions {
		if v := &o.Versions[i]; v.Deferred() && v.History != nil && !v.Expired {
			if dots := v.History.Seen.dotsNotIn(o.Context); !dots.Empty() {
				siblings, missing = siblings.Union(v.Label), missing.Union(dots)
			}
		}
	}
	return siblings, missing
}

// Without returns o as it would be if the given siblings had not arrived. The others keep the
// deadline that they share with them, and must have histories. The result must not be stored or
// replicated.
func (o Object) Without(siblings Dots) Object { return o.WithoutAt(siblings, math.MaxUint64) }

// WithoutAt is like Without, but a sibling gets the shared deadline only if its own has passed by nowMs. The full
// merge may overrule the shared deadline, which it cannot do once an operation or a checkpoint has copied it.
func (o Object) WithoutAt(siblings Dots, nowMs uint64) Object {
	if siblings.Empty() {
		return o
	}
	var seen Basis
	out := Object{Past: o.Past, encoded: o.encoded}
	shared := o.withSharedDeadlines()
	for i, v := range withInheritedDeadlines(o.Versions) {
		if v.expiring() && v.ExpiresMs <= nowMs {
			v.ExpiresMs = shared[i].ExpiresMs
		}
		if !v.Label.SubsetOf(siblings) && !v.Expired && v.History != nil {
			out.Versions, seen = append(out.Versions, v), seen.join(v.History.Seen)
		}
	}
	out.Context = seen.Context
	return out
}

// namesDeferringActor reports whether the context or a history of o has a deferring actor. Every
// encoding calls it. The histories of an encodable object's encoded past are within its context.
func (o Object) namesDeferringActor() bool {
	for v := range o.decoded() {
		if v.History != nil && v.History.Seen.namesDeferringActor() {
			return true
		}
	}
	return Basis{Context: o.Context}.namesDeferringActor()
}

func (b Basis) namesDeferringActor() bool {
	var bits uint64
	for i := range b.Context {
		bits |= b.Context[i].Actor.Seq
	}
	for i := range b.Dots {
		bits |= b.Dots[i].Actor.Seq
	}
	return bits&deferringBit != 0
}
