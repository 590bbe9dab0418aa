package replay

import (
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// The base of a write is gone if the value that its client has read was deleted or replaced since, or has expired. The
// write can still be merged, but the result need not be one that the client would have computed:
//
//	a:1 = 70 ─┬─ a:2, a delete
//	          └─ b:1 = 75        The merge is 5. A client that starts a missing key at 100 would have written 105.
//
// So a client that can compute its value again may ask for a refusal. That works on a node that has a:2. If b:1 is
// stored before a:2 arrives, the coordinator of the delete may notice (SurvivesDelete). Otherwise the merge is marked.
//
// A put whose value has expired is refused unasked. It would vanish at once, or leave a part of a value. That is not
// possible if it may be a retry, or if the versions that it has read are unreachable; see mayVanish.

var (
	errBaseGone    = errors.New("the value that was read has been deleted or replaced, or has expired")
	errBaseExpired = errors.New("the value that was read has expired")
)

// checkBase applies w.RefuseIfGone, w.MarkIfGone and w.RefuseIfExpired to a write that is not a retry. since describes the
// writes that its client has not seen.
func (p *Planner) checkBase(w Write, since fork.Matches) (mark string, err error) {
	r := p.replayer
	sawValue := w.Token.Exact() && w.Token.Kind != causal.TokenNothing
	if !sawValue || (!w.RefuseIfGone && !w.MarkIfGone && !w.RefuseIfExpired) {
		return "", nil
	}
	// While siblings are left out, the lapsed dots may include those of the other side of a partition.
	hasExpired := r.Deferred.Empty() && !liveHeads(w.Token).Intersect(r.Lapsed).Empty()
	if !hasExpired && !since.DeletedAll && p.isClearedSince(w.Token) {
		isDeleted := p.coversDeleteOfBase(w)
		hasExpired, since.Deleted = !isDeleted, since.Deleted || isDeleted
	}
	switch {
	case w.RefuseIfGone && (hasExpired || since.Deleted || since.Replaced):
		return "", errBaseGone
	case w.RefuseIfExpired && hasExpired && !r.Resolver.IgnoresAncestor:
		return "", errBaseExpired
	case !w.RefuseIfGone && !w.MarkIfGone:
	case hasExpired:
		return InexactExpired, nil
	case since.Deleted:
		return InexactDelete, nil
	}
	return "", nil // a change counts on top of a replacement
}

// mayVanish reports whether the put w keeps a deadline that has passed, and the key may have no value whose deadline it could
// keep instead. The put is then gone as soon as it is stored.
func (p *Planner) mayVanish(w Write) bool {
	keepsPassedDeadline := w.Flags.Has(causal.AsRequest) && w.Flags.Has(causal.KeepsDeadline) && w.Value.HasExpiredAt(w.Value.TimeMs)
	if !keepsPassedDeadline || !w.Token.Exact() || w.Token.Kind == causal.TokenNothing {
		return false
	}
	return !w.Token.Heads.SubsetOf(p.seen) || stateAt(p.outline(), w.Value.TimeMs).Value.Deleted
}

// isClearedSince reports whether a deadline or a delete without a context has removed the value that the holder of t has read.
func (p *Planner) isClearedSince(t causal.Token) bool {
	r := p.replayer
	if !p.formatFlags().Has(causal.AsRequest) || !t.Heads.SubsetOf(r.All()) || !r.Deferred.Empty() {
		return false // the versions that have not arrived may have renewed the value
	}
	s := p.outline()
	if hasExpired := s.Value.HasExpiredAt(r.ExpiryMs); hasExpired || s.ClearedMs == 0 {
		return hasExpired
	}
	readMs := t.IssuedMs
	if heads, isComplete := r.knownVersions(liveHeads(t)); isComplete && len(heads) > 0 {
		readMs = slices.MaxFunc(heads, fork.CompareTimes).TimeMs
	}
	if written, found := r.writtenBy(t); found {
		readMs = min(readMs, written.TimeMs)
	}
	return readMs < s.ClearedMs
}

// writtenBy returns the version whose value the holder of a detached token has. If the token has answered a retry, its heads
// can be much later.
func (r *Replayer) writtenBy(t causal.Token) (_ version, found bool) {
	if t.Kind != causal.TokenDetached {
		return version{}, false
	}
	return r.Lookup(t.Written)
}

// coversDeleteOfBase reports whether the detached token of w covers a delete without a context that its client has not seen.
func (p *Planner) coversDeleteOfBase(w Write) bool {
	r := p.replayer
	written, found := r.writtenBy(w.Token)
	if !found {
		return false
	}
	// If versions are missing, the value counts as expired. It is gone either way.
	unseen, _ := r.Search(w.summary(), r.Seen.Minus(written.Seen), r.StartOf(written.Label))
	return unseen.DeletedAll
}

// MayBeRefused reports whether w asks for a refusal if its base is gone, and o alone shows that it is.
func (w Write) MayBeRefused(o causal.Object) bool {
	if (!w.RefuseIfGone && !w.RefuseIfExpired) || w.Token.Seen.Covers(o) {
		return false
	}
	p := NewPlanner(New(o, nil, Resolver{}), Options{})
	// Every put that meets another comes here. The search decodes the past, and can only excuse an expiry.
	if !w.RefuseIfGone {
		if _, err := p.checkBase(w, fork.Matches{}); err == nil {
			return false
		}
	}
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
	h := fork.NewHistory(o, log)
	h.Fetch(causal.DotsOf(dot))
	tombstone, found := h.Lookup(dot)
	if !found {
		return false
	}
	// Such a change was stored at about the same time, so it is among the first versions that the delete lacks.
	unseen := fork.Earliest(h.Seen.Minus(tombstone.Seen), fork.MaxPageVersions)
	h.Fetch(unseen)
	changes := slicesx.Filter(slices.Collect(h.Known()), func(v version) bool {
		isConcurrent := v.Label.SubsetOf(unseen) && !v.Seen.Contains(dot)
		// In a replay, the delete removes an earlier write, and a later operation runs on what it has left.
		isInTurn := tombstone.Clears() && (v.TimeMs < tombstone.TimeMs || v.IsOperation())
		return isConcurrent && !isInTurn && v.ChangesValueOf(tombstone)
	})
	return slices.ContainsFunc(changes, func(v version) bool { return !h.HasAttemptAmong(v, tombstone.Seen) })
}

// MayRepeatDelete reports whether all writes that the delete with the given dot has missed can count as earlier than
// it. That rules out each write whose client may have found the key deleted. The plan must have no drafts.
func (p *Planner) MayRepeatDelete(dot causal.Dot) bool {
	r := p.replayer
	found, err := r.Versions(causal.DotsOf(dot))
	if err != nil {
		return false
	}
	tombstone := found[0]
	unseen := r.Seen.Minus(tombstone.Seen)
	if unseen.Exceeds(fork.MaxPageVersions) {
		return false // fetching them would hold up the key's queue
	}
	missed, err := r.Versions(unseen)
	return err == nil && !slices.ContainsFunc(missed, func(v version) bool {
		if v.Deleted || !v.Kind().IsWrite() {
			return false
		}
		// If the resolver does not merge deletes, a survivor keeps the whole value, and its readers notice no delete.
		sawDelete := v.Seen.Contains(dot) && r.Resolver.MergesDeletes
		return sawDelete || !v.ChangesValueOf(tombstone)
	})
}
