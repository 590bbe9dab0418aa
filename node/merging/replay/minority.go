package replay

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
func (r *Replayer) hasMinorityAttempt(s State, w version) bool {
	candidates := slices.DeleteFunc(slices.Clone(s.Seen.Minus(w.seen)), func(r causal.Range) bool { return !r.Actor.InMinority() })
	if candidates.Empty() || w.Dot().Actor.InMinority() {
		return false
	}
	_, found, _ := r.findDuplicate(w.Summary().ID, candidates, r.startOf(w.Label)) // apply reports missing versions
	return found
}

// isFragment is like [causal.Version.IsFragment], for a history that may include drafts.
func (p *Planner) isFragment(seen causal.Dots) bool {
	hadMajority := func(r causal.Range) bool {
		if !r.Actor.IsZero() {
			return !r.Actor.InMinority()
		}
		return slices.ContainsFunc(p.plan.Drafts[r.From-1:r.To], func(d causal.Draft) bool { return !d.InMinority })
	}
	return !seen.Empty() && !slices.ContainsFunc(seen, hadMajority)
}

// setInMinority gives the latest draft a dot of the minority actor.
func (p *Planner) setInMinority() { p.plan.Drafts[len(p.plan.Drafts)-1].InMinority = true }
