package fork

import (
	"cmp"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// The id of a write with an idempotency key does not depend on its value. So a client that uses a key and a context
// twice makes two writes that pass for attempts of one:
//
//	a:1 = 10 ─┬─ a:2 = 12     Both have the same id, so the merge is 12 or 13.
//	          └─ b:1 = 13     Its coordinator lacked a:2, and could not tell the client.
//
// Such a merge is marked. Finding the versions is not worth failing it, so a missing one counts as equal.

// Peek returns those versions with the given dots that still have their values. Unlike fetch, it does not add to the
// known versions, on which the strategy of a merge depends.
func (h *History) Peek(dots causal.Dots) (found []*causal.Version) {
	for v := range h.Source.All() {
		if v.Label.SubsetOf(dots) {
			found, dots = append(found, v), dots.Minus(v.Label)
		}
		if dots.Empty() {
			break // spares decoding the rest of the past
		}
	}
	for _, v := range h.Added {
		if isDraft := v.Dot().Actor.IsZero(); isDraft && v.Label.SubsetOf(dots) {
			found, dots = append(found, v.Version), dots.Minus(v.Label)
		}
	}
	if !dots.Empty() {
		for _, v := range h.Log.Versions(dots) {
			found = append(found, &v)
		}
	}
	return slicesx.Without(found, func(v *causal.Version) bool { return v.Expired || v.Label.Exceeds(1) })
}

// MarkIfAttemptsDiffer sets r.Inexact to mark if two of these versions are different puts or deletes with one id.
func (r *Merger) MarkIfAttemptsDiffer(mark string, dots ...causal.Dot) {
	if len(dots) < 2 || IsLasting(r.Inexact) {
		return
	}
	if HasOperations(r.Whole) && slicesx.All(dots, func(d causal.Dot) bool { return mayBeOperation(r.summaries[d].Kind) }) {
		return // their values would tell nothing, so they are not fetched
	}
	first := make(map[causal.WriteID]*causal.Version)
	for _, v := range r.Peek(causal.DotsOf(dots...)) {
		other := cmp.Or(first[v.Change().ID], v)
		first[v.Change().ID] = other
		if v.HasChange() && !v.SameContent(&other.Value) && r.haveValuesOfClient(v, other) {
			r.Inexact = mark
		}
	}
}

// haveValuesOfClient reports whether two versions with one id are known to be puts or deletes. The attempts of an
// operation compute their values, which may differ for that reason.
func (r *Merger) haveValuesOfClient(a, b *causal.Version) bool {
	if !mayBeOperation(a.Change().Kind) || !mayBeOperation(b.Change().Kind) {
		return true
	}
	// An operation that can be retried leaves its key in the object. Two writes with one context have one history.
	before := func(v *causal.Version) causal.Dots { return v.History.Seen.All().Minus(v.Label) }
	return !HasOperations(r.Whole) && before(a).Equal(before(b))
}

// mayBeOperation reports whether the result of an operation can have this kind.
func mayBeOperation(k causal.Kind) bool {
	return k == causal.KindFromBase || k == causal.KindFromNothing
}

// HasOperations reports whether the value of o may include operations. Those in the history of a
// deferred write are not known.
func HasOperations(o causal.Object) bool {
	return o.HasDeferred() || slices.ContainsFunc(o.Versions, func(v causal.Version) bool { return len(v.Operations) > 0 })
}
