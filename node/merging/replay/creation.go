package replay

import "dynamo/node/model/causal"

// isNewCreation reports whether w is a creation on a key that is known to have no value. The retry of one whose value has
// been deleted since is not: it stays a write without a context, for which Put finds the first attempt.
func (p *Planner) isNewCreation(w Write) bool {
	if !w.Flags.Has(causal.Creates) || !w.KnowsAbsence {
		return false
	}
	isRetry := false
	if w.Keyed {
		_, isRetry = p.replayer.FindRecentDuplicate(w.ID, p.seen, w.ForgottenMs)
	}
	return !isRetry
}

// asCreation returns w as a change from nothing that has seen all that the planner has, and the results of seenBy and
// coveredBy for it.
func (p *Planner) asCreation(w Write) (_ Write, seen, covered causal.Dots) {
	r := p.replayer
	covered = p.seen.Union(r.Lapsed)
	if !w.Keyed {
		// The id was only a hash of the value, which the key may have had in an earlier life.
		w.ID = causal.Token{Seen: causal.Basis{Dots: covered}}.WriteID("", w.Value)
	}
	w.Token = NewToken(causal.TokenNothing, r.object)
	return w, p.seen, covered
}
