package replay

import (
	"slices"

	"dynamo/node/model/causal"
)

// Merges leave out expired siblings. A dot is called lapsed if only expired siblings had seen it:
// the object's context covers them, but its value does not contain their changes. A write
// supersedes lapsed dots without taking them into its history, so a value still has exactly the
// writes of its history:
//
//	a:1 = 5    expires
//	a:2 = 1    written after a 404, with the history {a:2}
//	b:1 = 2    likewise on another node, with the history {b:1}
//
// The two have nothing in common and add up to 3. With a:1 as their ancestor they would give -2.
//
// This package reads no clock. Callers apply [causal.Object.Expire] first.

// maxLapsedRuns is the number of ranges above which Token.Lapsed is shortened. Lapsed dots that are
// among the token's heads are always kept.
const maxLapsedRuns = 32

// withLapsed sets t.Lapsed to the dots that only expired versions of o had seen. t must cover all
// of o.
func withLapsed(t causal.Token, o causal.Object) causal.Token {
	if len(o.Versions) == 1 && !o.HasMarker() {
		if h := o.Versions[0].History; h == nil || h.Seen.Context.Covers(o.Context) {
			return t
		}
	}
	t.Lapsed = newHistory(o, nil).lapsed
	if len(t.Lapsed) > maxLapsedRuns {
		// Keep one range, so that Lapsed is not empty. Together with Partial, that tells seenBy to
		// rebuild the history from the token's heads.
		t.Lapsed = t.Lapsed.Intersect(t.Heads).Union(t.Lapsed[:1:1])
		t.Partial = true
	}
	return t
}

// liveHeads returns the heads of a token that had not expired when it was issued.
func liveHeads(t causal.Token) causal.Dots { return t.Heads.Minus(t.Lapsed) }

// all returns the dots that the object has seen, including those of expired versions.
func (h *history) all() causal.Dots { return h.seen.Union(h.lapsed) }

// coveredBy returns the dots that a write supersedes, given its token and the result of seenBy.
func (h *history) coveredBy(t causal.Token, seen causal.Dots) causal.Dots {
	if t.Lapsed.Empty() {
		return seen
	}
	return seen.Union(withoutPrunedFrom(h.all(), t.Seen.All(), t.Heads)).Union(h.attemptsOfLapsed(t, seen))
}

// findLapsedDuplicate recognizes the retry of a write that has expired since. It searches only the
// object, because the log of an expired key is dropped. A miss cannot make the write count twice.
func (h *history) findLapsedDuplicate(w Write) (causal.Dot, bool) {
	if h.lapsed.Empty() || w.identifiedByValue() {
		return causal.Dot{}, false
	}
	h.decodePast(h.lapsed)
	for v := range h.known() {
		if v.Change().ID == w.ID && v.Label.SubsetOf(h.lapsed) {
			return v.Dot(), true
		}
	}
	return causal.Dot{}, false
}

// mayRepeatLapsed reports whether nothing tells w from the retry of a write that has expired since: it has left no
// receipt, and findLapsedDuplicate could not search all that followed its context. covered is as in Planner.Put.
func (h *history) mayRepeatLapsed(w Write, covered causal.Dots) bool {
	hasReceipt := w.Keyed || w.Value.ExpiresMs != 0
	if h.lapsed.Empty() || hasReceipt || !w.Token.TagsWrites || w.Value.Deleted {
		return false
	}
	unsearched := h.lapsed.Minus(covered)
	for v := range h.known() {
		unsearched = unsearched.Minus(v.Label)
	}
	return !unsearched.Empty()
}

// checkNotRestarted fails if the value that a client has read has expired, and the key has a new one. The write
// would add the whole expired value to it. seen is the client's history.
func (p *Planner) checkNotRestarted(t causal.Token, seen causal.Dots) error {
	r := p.replayer
	sawValue := t.Kind == causal.TokenVersion || t.Kind == causal.TokenMerged
	hasExpired := !seen.Empty() && seen.SubsetOf(r.lapsed) && seen.Intersect(p.seen).Empty()
	// While siblings are left out, the lapsed dots may include those of the other side of a partition.
	if sawValue && hasExpired && r.Deferred.Empty() && p.HasValue() {
		return errValueExpired
	}
	return nil
}

// changeOfSuccessor returns the Change for a write whose client read a single version. That parent
// version is the write's base, so the base normally need not be stored. It is stored if the parent
// has a deadline: a replica that misses the write turns the parent into an expiry marker, and joins
// then erase the parent's value on all replicas.
func (h *history) changeOfSuccessor(w Write) causal.Change {
	dot, _ := liveHeads(w.Token).Min()
	parent, ok := h.lookup(dot)
	if ok && parent.ExpiresMs != 0 && !parent.Deleted && !parent.collapsed() && !w.Value.Deleted {
		return causal.ChangeFrom(w.ID, parent.Value, w.Value)
	}
	return causal.Change{ID: w.ID}
}

// hasMarkerIn reports whether a known version in seen is an expiry marker.
func (h *history) hasMarkerIn(seen causal.Dots) bool {
	_, found := h.find(func(v version) bool { return v.Expired && v.Label.SubsetOf(seen) })
	return found
}

// recoverValue returns the value that the key had at the history seen, after expiry has erased it.
// It looks for a later write that stored this value as its base.
func (h *history) recoverValue(seen causal.Dots) (causal.Value, error) {
	isSuccessor := func(v version) bool { return v.kind() == causal.KindFromBase && v.seen.Minus(v.Label).Equal(seen) }
	h.decodePast(h.source.EncodedDots())
	if _, found := h.find(isSuccessor); !found {
		next := slices.Clone(h.seen.Minus(seen))
		for i := range next {
			next[i].To = next[i].From
		}
		h.fetch(next)
	}
	successor, found := h.find(isSuccessor)
	if !found {
		return causal.Value{}, errValueExpired
	}
	base, ok := successor.Base()
	if !ok {
		return causal.Value{}, errNoBase
	}
	return base, nil
}

func isMarker(v version) bool { return v.Expired }

// refreshes reports whether a write that looks like a retry must be stored for its deadline or
// metadata. Saving a value again without a context is a common way to extend its life.
func (p *Planner) refreshes(w Write) bool {
	differs := func(v causal.Version) bool {
		return !v.Deleted && (v.ExpiresMs != w.Value.ExpiresMs || !slices.Equal(v.Metadata, w.Value.Metadata))
	}
	return w.identifiedByValue() && slices.ContainsFunc(p.siblings, differs)
}
