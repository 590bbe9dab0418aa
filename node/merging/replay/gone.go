package replay

import (
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// The base of a write is gone if the value that its client has read was deleted or replaced since, or has expired. The
// write can still be merged, but the result need not be one that the client would have computed:
//
//	a:1 = 70 ─┬─ a:2, a delete
//	          └─ b:1 = 75        The merge is 5. A client that starts a missing key at 100 would have written 105.
//
// So a client that can compute its value again may ask for a refusal. That works on a node that has a:2. If b:1 is
// stored before a:2 arrives, the coordinator of the delete may notice (SurvivesDelete). Otherwise the merge is marked;
// see survivors.go.

var errBaseGone = errors.New("the value that was read has been deleted or replaced, or has expired")

// checkBase applies w.RefuseIfGone and w.MarkIfGone to a write that is not a retry. since describes the writes
// that its client has not seen.
func (p *Planner) checkBase(w Write, since matches) (mark string, err error) {
	r := p.replayer
	sawValue := w.Token.Exact() && w.Token.Kind != causal.TokenNothing
	if !sawValue || (!w.RefuseIfGone && !w.MarkIfGone) {
		return "", nil
	}
	// While siblings are left out, the lapsed dots may include those of the other side of a partition.
	hasExpired := r.Deferred.Empty() && !liveHeads(w.Token).Intersect(r.lapsed).Empty()
	switch {
	case w.RefuseIfGone && (hasExpired || since.deleted || since.replaced):
		return "", errBaseGone
	case hasExpired:
		return InexactExpired, nil
	case since.deleted:
		return InexactDelete, nil
	}
	return "", nil // a change counts on top of a replacement
}

// MayBeRefused reports whether w asks for a refusal if its base is gone, and o alone shows that it is.
func (w Write) MayBeRefused(o causal.Object) bool {
	if !w.RefuseIfGone || w.Token.Seen.Covers(o) {
		return false
	}
	p := NewPlanner(New(o, nil, Resolver{}), Options{})
	since, _ := p.search(w, w.Token.Seen.All()) // the versions in o suffice
	_, err := p.checkBase(w, since)
	return err != nil
}

// SurvivesDelete reports whether o has a change to the value that the delete with the given dot has removed, which
// neither has seen the delete nor was seen by it.
func SurvivesDelete(o causal.Object, log Log, dot causal.Dot) bool {
	if !o.HasValue() {
		return false
	}
	h := newHistory(o, log)
	h.fetch(causal.DotsOf(dot))
	tombstone, found := h.lookup(dot)
	if !found {
		return false
	}
	// Such a change was stored at about the same time, so it is among the first versions that the delete lacks.
	unseen := earliest(h.seen.Minus(tombstone.seen), maxPageVersions)
	h.fetch(unseen)
	changes := slicesx.Filter(slices.Collect(h.known()), func(v version) bool {
		isConcurrent := v.Label.SubsetOf(unseen) && !v.seen.Contains(dot)
		return isConcurrent && v.changesValueOf(tombstone)
	})
	return slices.ContainsFunc(changes, func(v version) bool { return !h.hasAttemptAmong(v, tombstone.seen) })
}

// changesValueOf reports whether v is a change of a value that shares some history with the one that tombstone removes.
func (v version) changesValueOf(tombstone version) bool {
	isChange := v.kind().IsWrite() && v.kind() != causal.KindFromNothing && !v.isReset()
	return isChange && !v.seen.Intersect(tombstone.seen).Empty()
}

// MayRepeatDelete reports whether all writes that the delete with the given dot has missed can count as earlier than
// it. That rules out each write whose client may have found the key deleted. The plan must have no drafts.
func (p *Planner) MayRepeatDelete(dot causal.Dot) bool {
	r := p.replayer
	found, err := r.versions(causal.DotsOf(dot))
	if err != nil {
		return false
	}
	tombstone := found[0]
	unseen := r.seen.Minus(tombstone.seen)
	if unseen.Exceeds(maxPageVersions) {
		return false // fetching them would hold up the key's queue
	}
	missed, err := r.versions(unseen)
	return err == nil && !slices.ContainsFunc(missed, func(v version) bool {
		if v.Deleted || !v.kind().IsWrite() {
			return false
		}
		// If the resolver does not merge deletes, a survivor keeps the whole value, and its readers notice no delete.
		sawDelete := v.seen.Contains(dot) && r.resolver.MergesDeletes
		return sawDelete || !v.changesValueOf(tombstone)
	})
}
