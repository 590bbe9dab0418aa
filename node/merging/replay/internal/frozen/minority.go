package frozen

import (
	"slices"

	"dynamo/node/model/causal"
)

// An operation that has run without a majority may have had a stale input; see [causal.Actor.InMinority]. If its
// client has repeated it with a majority, the two attempts can differ, and a merge must keep the second:
//
//	majority   {} → {x} → {}     The client inserts x, and removes it by the retry.
//	minority   {} → {}           The first attempt of the removal has found nothing to remove.

// hasMinorityAttempt reports whether s has an attempt of the write w from a minority, while w itself is not
// from one.
func (r *rules) hasMinorityAttempt(s State, w version) bool {
	candidates := slices.DeleteFunc(slices.Clone(s.Seen.Minus(w.Seen)), func(r causal.Range) bool { return !r.Actor.InMinority() })
	if candidates.Empty() || w.Dot().Actor.InMinority() {
		return false
	}
	_, found, _ := r.FindDuplicate(w.Summary().ID, candidates, r.StartOf(w.Label)) // apply reports missing versions
	return found
}
