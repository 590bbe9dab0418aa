package replay

import (
	"cmp"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
)

// Deletes overlap instead of adding up. Two clients that read 5 and delete the key remove 5, not 10,
// so the 3 that a third client has added meanwhile must stay.

// applyChange applies the change from base to w to the value of s. The caller must have checked
// that s does not already contain this write.
func (r *Replayer) applyChange(base causal.Value, s State, w version) (_ causal.Value, err error) {
	if w.Deleted && !base.Deleted && !s.Value.Deleted {
		if base, err = r.leftToDelete(base, s, w); err != nil {
			return causal.Value{}, err
		}
	}
	return r.mergeThreeWay(base, s, w)
}

// leftToDelete returns the part of base that the delete w still has to remove, because no
// concurrent delete in s has removed it. base is the value that w's client had read.
func (r *Replayer) leftToDelete(base causal.Value, s State, w version) (causal.Value, error) {
	before := w.seen.Minus(w.Label)
	others, err := r.deletesOutside(s.Seen.Minus(w.Label), before)
	if err != nil || len(others) == 0 {
		return base, err
	}
	removed, _ := unionAndIntersection(others)
	switch {
	case before.SubsetOf(removed) || r.includes(removed, before):
		return causal.Value{Deleted: true}, nil
	case !r.resolver.MergesDeletes || w.kind() == causal.KindDetached:
		return base, nil
	}
	// Take out the common history as if a client had read and deleted just that. The recursion ends,
	// as histories get smaller.
	common := before.Intersect(removed)
	value, err := r.valueOf(common)
	if err == nil {
		tombstone := version{&causal.Version{Value: w.Tombstone()}, common}
		base, err = r.applyChange(value, State{Value: base, Seen: before}, tombstone)
	}
	if err != nil {
		return causal.Value{}, err
	}
	return r.undoRemovedCopies(base, before, removed)
}

// undoRemovedCopies takes out of value, whose history is seen, the writes whose retries are in the
// history removed.
func (r *Replayer) undoRemovedCopies(value causal.Value, seen, removed causal.Dots) (causal.Value, error) {
	removedIDs, err := r.idsOutside(removed, seen)
	if err != nil {
		return causal.Value{}, err
	}
	earlier, err := r.deletesOutside(seen, removed)
	if err != nil {
		return causal.Value{}, err
	}
	absent, _ := unionAndIntersection(earlier)
	var copies []causal.Dot
	_, err = r.scanRecent(seen.Minus(removed).Minus(absent), r.startOf(removed.Minus(seen)), func(s causal.Summary) {
		if removedIDs[s.ID] && s.Kind != causal.KindNoContext {
			copies = append(copies, s.Dot)
			delete(removedIDs, s.ID)
		}
	})
	for i := len(copies) - 1; i >= 0 && err == nil; i-- {
		value, err = r.undo(value, copies[i])
	}
	return value, err
}

// undo reverses the change that the write with this dot has made to value.
func (r *Replayer) undo(value causal.Value, write causal.Dot) (causal.Value, error) {
	defer r.release(len(r.added))
	found, err := r.inCausalOrder([]causal.Dot{write})
	if err != nil {
		return causal.Value{}, err
	}
	base, err := r.base(found[0])
	if err != nil {
		return causal.Value{}, err
	}
	return r.mergeThreeWay(found[0].Value, State{Value: value}, version{Version: &causal.Version{Value: base}})
}

// mergeRecreated merges sides that have each deleted their whole common history. Their ancestor has
// only the retried writes that no delete has seen. copies are the writes of a that b has as retries.
// It fails with errDependent for sides whose deletes overlap in any other way.
func (r *Replayer) mergeRecreated(a State, b version, copies []causal.Dot) (causal.Value, error) {
	inA, errA := r.deletesOutside(a.Seen, b.seen)
	inB, errB := r.deletesOutside(b.seen, a.Seen)
	if err := cmp.Or(errA, errB); err != nil {
		return causal.Value{}, err
	}
	common := a.Seen.Intersect(b.seen)
	removedA, _ := unionAndIntersection(inA)
	removedB, _ := unionAndIntersection(inB)
	if !common.SubsetOf(removedA) || !common.SubsetOf(removedB) {
		return causal.Value{}, errDependent
	}
	idsA, errA := r.idsOutside(removedA, b.seen)
	idsB, errB := r.idsOutside(removedB, a.Seen)
	retried, err := r.inCausalOrder(copies)
	if err = cmp.Or(errA, errB, err); err != nil {
		return causal.Value{}, err
	}
	// A write that only one side has deleted stays in the ancestor, so that the merge removes it.
	retried = slices.DeleteFunc(retried, func(w version) bool { return w.Deleted || (idsA[w.Summary().ID] && idsB[w.Summary().ID]) })
	ancestor, err := r.applyAll(State{Value: causal.Value{Deleted: true}}, retried, removedA.Union(removedB))
	if err != nil {
		return causal.Value{}, err
	}
	return r.mergeThreeWay(ancestor, a, b)
}

// idsOutside returns the ids of the writes in seen that the history other lacks by dot. It may leave out
// writes that are too old to have a retry in other.
func (h *history) idsOutside(seen, other causal.Dots) (map[causal.WriteID]bool, error) {
	ids := make(map[causal.WriteID]bool)
	_, err := h.scanRecent(seen.Minus(other), h.startOf(other.Minus(seen)), func(s causal.Summary) { ids[s.ID] = true })
	delete(ids, causal.WriteID{})
	return ids, err
}

// deletesOutside returns the deletes in seen that the history other lacks, without their bases. It leaves
// out deletes of KindDetached, because their clients had not seen all changes in their histories. It may
// leave out deletes that are older than all of other, since they have removed none of it.
func (h *history) deletesOutside(seen, other causal.Dots) ([]version, error) {
	dots := seen.Minus(other)
	unsearched := dots.Minus(h.searchedForDeletes)
	var found []causal.Dot
	old, err := h.scanRecent(unsearched, h.startOf(other), func(s causal.Summary) {
		if s.Deleted && s.Kind != causal.KindDetached && s.Kind != causal.KindNoContext {
			found = append(found, s.Dot)
		}
	})
	if err != nil {
		return nil, err
	}
	deletes := slices.Clip(h.deletes)
	for page := range slices.Chunk(slices.Collect(causal.DotsOf(found...).All()), maxPageVersions) {
		added := len(h.added)
		versions, err := h.versions(causal.DotsOf(page...))
		if err != nil {
			return nil, err
		}
		for _, v := range versions {
			deletes = append(deletes, version{&causal.Version{Label: v.Label}, v.seen})
		}
		h.release(added)
	}
	if old.Empty() { // otherwise the result holds only for this other
		h.deletes = deletes
		h.searchedForDeletes = h.searchedForDeletes.Union(unsearched)
	}
	return slicesx.Filter(deletes, func(v version) bool { return v.Label.SubsetOf(dots) }), nil
}

// includes reports whether the history a has all writes of the history b, by dot or by id.
func (r *Replayer) includes(a, b causal.Dots) bool {
	_, onlyB, err := r.branches(a, b)
	return err == nil && onlyB.own == 0
}
