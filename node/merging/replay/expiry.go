package replay

import (
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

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
	t.Lapsed = fork.NewHistory(o, nil).Lapsed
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

// coveredBy returns the dots that a write supersedes, given its token and the result of seenBy.
func (r *Replayer) coveredBy(t causal.Token, seen causal.Dots) causal.Dots {
	if t.Lapsed.Empty() {
		return seen
	}
	return seen.Union(fork.WithoutPrunedFrom(r.All(), t.Seen.All(), t.Heads)).Union(r.attemptsOfLapsed(t, seen))
}

// findLapsedDuplicate recognizes the retry of a write that has expired since. It searches only the
// object, because the log of an expired key is dropped. A miss cannot make the write count twice.
func (r *Replayer) findLapsedDuplicate(w Write) (causal.Dot, bool) {
	if r.Lapsed.Empty() || w.identifiedByValue() {
		return causal.Dot{}, false
	}
	r.DecodePast(r.Lapsed)
	for v := range r.Known() {
		if v.Change().ID == w.ID && v.Label.SubsetOf(r.Lapsed) {
			return v.Dot(), true
		}
	}
	return causal.Dot{}, false
}

// mayRepeatLapsed reports whether nothing tells w from the retry of a write that has expired since: it has left no
// receipt, and findLapsedDuplicate could not search all that followed its context. covered is as in Planner.Put.
func (r *Replayer) mayRepeatLapsed(w Write, covered causal.Dots) bool {
	hasReceipt := w.Keyed || w.Value.ExpiresMs != 0
	if r.Lapsed.Empty() || hasReceipt || !w.Token.TagsWrites || w.Value.Deleted {
		return false
	}
	unsearched := r.Lapsed.Minus(covered)
	for v := range r.Known() {
		unsearched = unsearched.Minus(v.Label)
	}
	return !unsearched.Empty()
}

// checkNotRestarted fails if the value that a client has read has expired, and the key has a new one. The write
// would add the whole expired value to it. seen is the client's history.
func (p *Planner) checkNotRestarted(t causal.Token, seen causal.Dots) error {
	sawValue := t.Kind == causal.TokenVersion || t.Kind == causal.TokenMerged
	if sawValue && p.hasLapsed(seen) && p.HasValue() {
		return fork.ErrValueExpired
	}
	return nil
}

// hasLapsed reports whether all of a client's history has expired, and is no part of the key's any more.
func (p *Planner) hasLapsed(seen causal.Dots) bool {
	r := p.replayer
	// While siblings are left out, the lapsed dots may include those of the other side of a partition.
	return !seen.Empty() && seen.SubsetOf(r.Lapsed) && seen.Intersect(p.seen).Empty() && r.Deferred.Empty()
}

// changeOfSuccessor returns the Change for a write whose client read a single version. That parent
// version is the write's base, so the base normally need not be stored. It is stored if the parent
// has a deadline: a replica that misses the write turns the parent into an expiry marker, and joins
// then erase the parent's value on all replicas.
func (r *Replayer) changeOfSuccessor(w Write) causal.Change {
	dot, _ := liveHeads(w.Token).Min()
	parent, ok := r.Lookup(dot)
	if ok && parent.ExpiresMs != 0 && !parent.Deleted && !parent.Collapsed() && !w.Value.Deleted {
		return causal.ChangeFrom(w.ID, parent.Value, w.Value)
	}
	return causal.Change{ID: w.ID}
}

// refreshes reports whether a write that looks like a retry must be stored for its deadline or
// metadata. Saving a value again without a context is a common way to extend its life.
func (p *Planner) refreshes(w Write) bool {
	differs := func(v causal.Version) bool {
		return !v.Deleted && (v.ExpiresMs != w.Value.ExpiresMs || !slices.Equal(v.Metadata, w.Value.Metadata))
	}
	return w.identifiedByValue() && slices.ContainsFunc(p.siblings, differs)
}
