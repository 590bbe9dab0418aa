package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// The first attempt of a write can return from an isolated node after its retry has expired, and the key
// has been started anew:
//
//	a:1 ─┬─ b:1 = x                         The first attempt, without a deadline.
//	     └─ a:2 = x ── a:3 = y, expired     Its retry, and the client's next write.
//	a:4 = z                                 Written after a 404, with the history {a:4}.
//
// b:1 looks like a renewal, but all its writes have expired with a:3. It therefore counts as lapsed: it is in
// neither the merged value nor its history, and the next write supersedes it. Tokens must agree with merges
// on that, and have no log, so only the object decides. If its past no longer has the proof, b:1 is merged, and
// the result is marked.
//
// b:1 may also be the retry, and arrive at the isolated node after a:4 was written. The same holds then.

// dropExpiredAttempts removes the heads whose writes have all expired before another head was written.
func (h *history) dropExpiredAttempts() {
	if len(h.heads) < 2 || h.lapsed.Empty() {
		return
	}
	kept := slicesx.Without(h.heads, h.isExpiredAttempt)
	if len(kept) == 0 {
		// The key has expired twice, and each head is an attempt from one of its lives.
		kept = []version{slices.MaxFunc(h.heads, compareTimes)}
	}
	if len(kept) == len(h.heads) || slices.ContainsFunc(kept, func(v version) bool { return v.History == nil }) {
		return
	}
	all := h.all()
	h.heads = kept
	h.seen, _ = unionAndIntersection(kept)
	h.expiredAttempts = all.Minus(h.lapsed).Minus(h.seen)
	h.lapsed = all.Minus(h.seen)
}

// WithoutExpiredAttempts returns the siblings of o that merges and contexts count. A client that was shown the others
// could bring their changes back.
func WithoutExpiredAttempts(o causal.Object) []causal.Version {
	expired := newHistory(o, nil).expiredAttempts
	return slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Label.SubsetOf(expired) })
}

func (h *history) isExpiredAttempt(v version) bool {
	restartMs := h.latestUnrelatedMs(v)
	return v.HasChange() && restartMs > 0 && h.objectHasAttempts(h.expiredBy(restartMs, h.lapsed), v)
}

// latestUnrelatedMs returns the time of the newest head that has no history in common with v, or 0.
func (h *history) latestUnrelatedMs(v version) (ms uint64) {
	for _, w := range h.heads {
		if w.History != nil && w.seen.Intersect(v.seen).Empty() {
			ms = max(ms, w.TimeMs)
		}
	}
	return ms
}

// expiredBy returns the histories of the object's lapsed versions whose deadline is not after ms.
func (h *history) expiredBy(ms uint64, lapsed causal.Dots) (dots causal.Dots) {
	h.decodePast(lapsed)
	// Markers among the siblings do not count, because reads remove them before a merge.
	for _, v := range h.stored[len(h.source.Versions):] {
		if v.ExpiresMs != 0 && v.ExpiresMs <= ms && v.Label.SubsetOf(lapsed) {
			dots = dots.Union(v.seen)
		}
	}
	return dots
}

// objectHasAttempts reports whether the object alone shows that dots has an attempt of each write that v has seen.
func (h *history) objectHasAttempts(dots causal.Dots, v version) bool {
	r := Replayer{history: history{log: emptyLog{}, source: h.source, stored: slices.Clip(h.stored)}}
	return !dots.Empty() && r.hasWritesOf(dots, v.seen)
}

// attemptsOfLapsed returns the histories of the heads whose writes had all expired when t was issued. Such a
// head may have arrived between a client's 404 and its write. seen is the result of seenBy for t.
func (h *history) attemptsOfLapsed(t causal.Token, seen causal.Dots) (dots causal.Dots) {
	for _, v := range h.heads {
		if v.HasChange() && v.seen.Intersect(seen).Empty() && h.objectHasAttempts(t.Lapsed, v) {
			dots = dots.Union(v.seen)
		}
	}
	return dots
}

// mayBeExpiredAttempt reports whether the head v is merged with an unrelated value although it may belong to an
// earlier life of the key.
func (r *Replayer) mayBeExpiredAttempt(v version) bool {
	lapsed := r.lapsed.Minus(r.expiredAttempts).Union(r.lapsedInWhole)
	restartMs := r.latestUnrelatedMs(v)
	if lapsed.Empty() || restartMs == 0 {
		return false
	}
	// A write that has started the key anew has nothing to do with the values that had expired by then. One that
	// has changed such a value may be the late retry of one of its successors.
	expired := r.expiredBy(v.TimeMs, lapsed)
	if !v.seen.Intersect(expired).Empty() {
		return r.mayHaveExpiredWith(v, lapsed)
	}
	mayBeRestart := v.TimeMs >= restartMs && startsAfter(v, lapsed)
	return !mayBeRestart && r.mayHaveExpiredWith(v, lapsed.Minus(expired))
}

// startsAfter reports whether the history of v may have begun after the lapsed versions had expired. It has
// not if it has a dot that precedes one of theirs.
func startsAfter(v version, lapsed causal.Dots) bool {
	return !slices.ContainsFunc(v.seen, func(seen causal.Range) bool {
		return slices.ContainsFunc(lapsed, func(l causal.Range) bool { return l.Actor == seen.Actor && l.To > seen.From })
	})
}

// mayRevive reports whether a write with the context t is added to s although its client has seen that value expire.
// Another client has then written the value again, or an attempt of one of its writes has arrived since.
func mayRevive(t causal.Token, s State) bool {
	return t.Kind == causal.TokenNothing && !s.Value.Deleted && !s.Seen.Intersect(t.Lapsed).Empty()
}

// revivesBesideNewValue is like mayRevive, for two writes whose nodes did not know of each other. It reports whether the
// head v has changed a value after its deadline, while another head has started the key anew.
func (r *Replayer) revivesBesideNewValue(v version) bool {
	isNewValue := func(w version) bool { return !w.Deleted && w.HasChange() && w.seen.Intersect(v.seen).Empty() }
	if r.resolver.IgnoresAncestor || v.Deleted || !v.kind().IsWrite() || !slices.ContainsFunc(r.heads, isNewValue) {
		return false
	}
	before := v.seen.Minus(v.Label)
	r.decodePast(latest(before, 1))
	_, found := r.find(func(parent version) bool {
		return parent.ExpiresMs != 0 && parent.ExpiresMs <= v.TimeMs && parent.seen.Equal(before)
	})
	return found
}

// mayHaveExpiredWith reports whether v may have to expire with the candidates: because it has a retry among them, or
// has only kept a deadline that they may have shortened.
func (r *Replayer) mayHaveExpiredWith(v version, candidates causal.Dots) bool {
	if r.resolver.IgnoresAncestor || v.Deleted || !v.HasChange() {
		return false
	}
	// Neither precedes a dot that v has seen.
	for _, seen := range v.seen {
		candidates = candidates.Minus(causal.Dots{{Actor: seen.Actor, From: 1, To: seen.To}})
	}
	if candidates.Empty() {
		return false
	}
	if !v.kind().IsWrite() || candidates.Exceeds(longDots) {
		return true // There is no id to search for, or the search would be too slow for a read.
	}
	keepsDeadline := v.Change().Flags.Has(causal.KeepsDeadline) && v.kind() != causal.KindFromNothing
	_, found, err := r.findDuplicate(v.Change().ID, candidates, r.startOf(v.Label))
	return keepsDeadline || found || err != nil
}
