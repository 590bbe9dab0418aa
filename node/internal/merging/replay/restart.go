package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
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
// b:1 may also be the retry, and arrive at the isolated node after a:4 was written. It counts as lapsed too. But
// without the proof, nothing tells it from a write that is concurrent with a:4, so that result is not marked.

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

func (h *history) isExpiredAttempt(v version) bool {
	restartMs := h.latestUnrelatedMs(v)
	return v.HasChange() && restartMs > 0 && h.objectHasAttempts(h.expiredBy(restartMs), v)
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
func (h *history) expiredBy(ms uint64) (dots causal.Dots) {
	h.decodePast(h.lapsed)
	// Markers among the siblings do not count, because reads remove them before a merge.
	for _, v := range h.stored[len(h.source.Versions):] {
		if v.ExpiresMs != 0 && v.ExpiresMs <= ms && v.Label.SubsetOf(h.lapsed) {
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

// mayBeExpiredAttempt reports whether the head v is merged with a newer, unrelated value although it may have
// a retry among the lapsed versions.
func (r *Replayer) mayBeExpiredAttempt(v version) bool {
	if r.lapsed.Empty() || r.resolver.IgnoresAncestor || v.Deleted || !v.HasChange() || r.latestUnrelatedMs(v) <= v.TimeMs {
		return false
	}
	// A retry is later than v, so it had not expired by then, and does not precede a dot that v has seen.
	candidates := r.lapsed.Minus(r.expiredAttempts).Minus(r.expiredBy(v.TimeMs))
	for _, seen := range v.seen {
		candidates = candidates.Minus(causal.Dots{{Actor: seen.Actor, From: 1, To: seen.To}})
	}
	if candidates.Empty() {
		return false
	}
	if !v.kind().IsWrite() || candidates.Exceeds(longDots) {
		return true // There is no id to search for, or the search would be too slow for a read.
	}
	_, found, err := r.findDuplicate(v.Change().ID, candidates, r.startOf(v.Label))
	return found || err != nil
}
