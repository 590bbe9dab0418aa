package fork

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
func (h *History) dropExpiredAttempts() {
	if len(h.Heads) < 2 || h.Lapsed.Empty() {
		return
	}
	kept := slicesx.Without(h.Heads, h.isExpiredAttempt)
	if len(kept) == 0 {
		// The key has expired twice, and each head is an attempt from one of its lives.
		kept = []Version{slices.MaxFunc(h.Heads, CompareTimes)}
	}
	if len(kept) == len(h.Heads) || slices.ContainsFunc(kept, func(v Version) bool { return v.History == nil }) {
		return
	}
	all := h.All()
	h.Heads = kept
	h.Seen, _ = UnionAndIntersection(kept)
	h.ExpiredAttempts = all.Minus(h.Lapsed).Minus(h.Seen)
	h.Lapsed = all.Minus(h.Seen)
}

func (h *History) isExpiredAttempt(v Version) bool {
	restartMs := h.LatestUnrelatedMs(v)
	return v.HasChange() && restartMs > 0 && h.ObjectHasAttempts(h.ExpiredBy(restartMs, h.Lapsed), v)
}

// LatestUnrelatedMs returns the time of the newest head that has no history in common with v, or 0.
func (h *History) LatestUnrelatedMs(v Version) (ms uint64) {
	for _, w := range h.Heads {
		if w.History != nil && w.Seen.Intersect(v.Seen).Empty() {
			ms = max(ms, w.TimeMs)
		}
	}
	return ms
}

// ExpiredBy returns the histories of the object's lapsed versions whose deadline is not after ms.
func (h *History) ExpiredBy(ms uint64, lapsed causal.Dots) (dots causal.Dots) {
	h.DecodePast(lapsed)
	// Markers among the siblings do not count, because reads remove them before a merge.
	for _, v := range h.stored[len(h.Source.Versions):] {
		if v.ExpiresMs != 0 && v.ExpiresMs <= ms && v.Label.SubsetOf(lapsed) {
			dots = dots.Union(v.Seen)
		}
	}
	return dots
}

// ObjectHasAttempts reports whether the object alone shows that dots has an attempt of each write that v has seen.
func (h *History) ObjectHasAttempts(dots causal.Dots, v Version) bool {
	r := Merger{History: History{Log: EmptyLog{}, Source: h.Source, stored: slices.Clip(h.stored)}}
	return !dots.Empty() && r.HasWritesOf(dots, v.Seen)
}

// MaxOutdatedDots limits the versions that only an outdated sibling has, and thus the searches for their retries.
const MaxOutdatedDots = 64

// HasWritesOf reports whether the history w has an attempt of each write in the history v. An attempt from a
// minority does not stand for one from a majority that has seen more, because it may have kept stale attributes.
func (r *Merger) HasWritesOf(w, v causal.Dots) bool { return r.HasAttemptsOf(w, v, v.Minus(w)) }

// HasAttemptsOf is like hasWritesOf, for some of the writes that only v has.
func (r *Merger) HasAttemptsOf(w, v, onlyV causal.Dots) bool {
	if onlyV.Empty() {
		return true
	}
	// A merge that ignores ancestors must not depend on the version log.
	if r.Resolver.IgnoresAncestor || onlyV.Exceeds(MaxOutdatedDots) {
		return false
	}
	var writes []causal.Summary
	if r.ScanWrites(onlyV, func(s causal.Summary) { writes = append(writes, s) }) != nil {
		return false
	}
	for _, s := range writes {
		// The id of a write without a context may be only a hash of its value.
		if s.ID == (causal.WriteID{}) || s.Kind == causal.KindNoContext {
			return false
		}
		// If v has merged both attempts, the other one is in both histories. Only that of s itself cannot have it.
		before := v
		r.Fetch(causal.DotsOf(s.Dot))
		if attempt, ok := r.Lookup(s.Dot); ok {
			before = r.Complete(attempt.Seen)
		}
		dot, found, _ := r.FindDuplicate(s.ID, w.Minus(before), r.StartOf(onlyV)) // the merge reports missing versions
		mayBeStale := dot.Actor.InMinority() && !s.Dot.Actor.InMinority()
		if !found || (mayBeStale && !r.hasSeen(dot, before.Minus(causal.DotsOf(s.Dot)))) {
			return false
		}
	}
	return true
}

// hasSeen reports whether the version with a dot is known to have all of dots in its history.
func (r *Merger) hasSeen(dot causal.Dot, dots causal.Dots) bool {
	found, err := r.Versions(causal.DotsOf(dot))
	return err == nil && dots.SubsetOf(found[0].Seen)
}
