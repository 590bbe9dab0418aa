package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// WithoutExpiredAttempts returns the siblings of o that merges and contexts count. A client that was shown the others
// could bring their changes back.
func WithoutExpiredAttempts(o causal.Object) []causal.Version {
	h := fork.NewHistory(o, nil)
	expired := h.ExpiredAttempts
	for _, v := range h.Heads {
		hasCleared := func(w version) bool {
			return w.Change().ClearedMs > v.Change().ClearedMs && v.HasChange() && h.ObjectHasAttempts(w.Seen, v)
		}
		if slices.ContainsFunc(h.Heads, hasCleared) {
			expired = expired.Union(v.Label)
		}
	}
	return slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Label.SubsetOf(expired) })
}

// attemptsOfLapsed returns the histories of the heads whose writes had all expired when t was issued. Such a
// head may have arrived between a client's 404 and its write. seen is the result of seenBy for t.
func (r *Replayer) attemptsOfLapsed(t causal.Token, seen causal.Dots) (dots causal.Dots) {
	for _, v := range r.Heads {
		if v.HasChange() && v.Seen.Intersect(seen).Empty() && r.ObjectHasAttempts(t.Lapsed, v) {
			dots = dots.Union(v.Seen)
		}
	}
	return dots
}

// mayBeExpiredAttempt reports whether the head v is merged with an unrelated value although it may belong to an
// earlier life of the key.
func (r *Replayer) mayBeExpiredAttempt(v version) bool {
	lapsed := r.Lapsed.Minus(r.ExpiredAttempts).Union(r.lapsedInWhole)
	restartMs := r.LatestUnrelatedMs(v)
	if lapsed.Empty() || restartMs == 0 {
		return false
	}
	// A write that has started the key anew has nothing to do with the values that had expired by then. One that
	// has changed such a value may be the late retry of one of its successors.
	expired := r.ExpiredBy(v.TimeMs, lapsed)
	if !v.Seen.Intersect(expired).Empty() {
		return r.mayHaveExpiredWith(v, lapsed)
	}
	mayBeRestart := v.TimeMs >= restartMs && startsAfter(v, lapsed)
	return !mayBeRestart && r.mayHaveExpiredWith(v, lapsed.Minus(expired))
}

// startsAfter reports whether the history of v may have begun after the lapsed versions had expired. It has
// not if it has a dot that precedes one of theirs.
func startsAfter(v version, lapsed causal.Dots) bool {
	return !slices.ContainsFunc(v.Seen, func(seen causal.Range) bool {
		return slices.ContainsFunc(lapsed, func(l causal.Range) bool { return l.Actor == seen.Actor && l.To > seen.From })
	})
}

// mayHaveExpiredWith reports whether v may have to expire with the candidates: because it has a retry among them, or
// has only kept a deadline that they may have shortened.
func (r *Replayer) mayHaveExpiredWith(v version, candidates causal.Dots) bool {
	if r.Resolver.IgnoresAncestor || v.Deleted || !v.HasChange() {
		return false
	}
	// Neither precedes a dot that v has seen.
	for _, seen := range v.Seen {
		candidates = candidates.Minus(causal.Dots{{Actor: seen.Actor, From: 1, To: seen.To}})
	}
	if candidates.Empty() {
		return false
	}
	if !v.Kind().IsWrite() || candidates.Exceeds(fork.LongDots) {
		return true // There is no id to search for, or the search would be too slow for a read.
	}
	keepsDeadline := v.Change().Flags.Has(causal.KeepsDeadline) && v.Kind() != causal.KindFromNothing
	_, found, err := r.FindDuplicate(v.Change().ID, candidates, r.StartOf(v.Label))
	return keepsDeadline || found || err != nil
}

// mayRevive reports whether a write with the context t is added to s although its client has seen that value expire.
// Another client has then written the value again, or an attempt of one of its writes has arrived since.
func mayRevive(t causal.Token, s State) bool {
	return t.Kind == causal.TokenNothing && !s.Value.Deleted && !s.Seen.Intersect(t.Lapsed).Empty()
}
