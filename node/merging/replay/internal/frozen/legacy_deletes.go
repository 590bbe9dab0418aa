package frozen

import (
	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Deletes from before storage format 7 lack the flag [causal.Reset]. Where only such deletes overlap, they are
// merged as release 0.7 does: its nodes must show the same bytes, and stored siblings must keep their value. Each
// delete removes what the others have left. That usually equals the rule of resets.go, but can count a write wrongly
// if it has three attempts.

// areLegacyDeletes reports whether none of the resets has the flag.
func areLegacyDeletes(resets ...version) bool {
	return slicesx.All(resets, func(v version) bool { return !v.Change().Flags.Has(causal.Reset) })
}

// applyLegacyDelete is like applyChange, for the delete w.
func (r *rules) applyLegacyDelete(base causal.Value, s State, w version) (_ causal.Value, err error) {
	if !base.Deleted && !s.Value.Deleted {
		if base, err = r.leftToDelete(base, s, w); err != nil {
			return causal.Value{}, err
		}
	}
	return r.MergeThreeWay(base, s, w)
}

// leftToDelete returns the part of base that the delete w still has to remove, because no
// concurrent delete in s has removed it. base is the value that w's client had read.
func (r *rules) leftToDelete(base causal.Value, s State, w version) (causal.Value, error) {
	before := w.Seen.Minus(w.Label)
	others, err := r.ResetsOutside(s.Seen.Minus(w.Label), before)
	if err != nil || len(others) == 0 {
		return base, err
	}
	removed, _ := fork.UnionAndIntersection(others)
	switch {
	case before.SubsetOf(removed) || r.includes(removed, before):
		return causal.Value{Deleted: true}, nil
	case !r.Resolver.MergesDeletes || w.Kind() == causal.KindDetached:
		return base, nil
	}
	// Take out the common history as if a client had read and deleted just that. The recursion ends,
	// as histories get smaller.
	common := before.Intersect(removed)
	value, err := r.ValueOf(common)
	if err == nil {
		tombstone := version{Version: &causal.Version{Value: w.Tombstone()}, Seen: common}
		base, err = r.applyLegacyDelete(value, State{Value: base, Seen: before}, tombstone)
	}
	if err != nil {
		return causal.Value{}, err
	}
	return r.undoRemovedCopies(base, before, removed)
}

// undoRemovedCopies takes out of value, whose history is seen, the writes whose retries are in the
// history removed.
func (r *rules) undoRemovedCopies(value causal.Value, seen, removed causal.Dots) (causal.Value, error) {
	removedIDs, err := r.idsOutside(removed, seen)
	if err != nil {
		return causal.Value{}, err
	}
	earlier, err := r.ResetsOutside(seen, removed)
	if err != nil {
		return causal.Value{}, err
	}
	absent, _ := fork.UnionAndIntersection(earlier)
	var copies []causal.Dot
	_, err = r.ScanRecent(seen.Minus(removed).Minus(absent), r.StartOf(removed.Minus(seen)), func(s causal.Summary) {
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
func (r *rules) undo(value causal.Value, write causal.Dot) (causal.Value, error) {
	defer r.Release(len(r.Added))
	found, err := r.inCausalOrder([]causal.Dot{write})
	if err != nil {
		return causal.Value{}, err
	}
	base, err := r.Base(found[0])
	if err != nil {
		return causal.Value{}, err
	}
	return r.MergeThreeWay(found[0].Value, State{Value: value}, version{Version: &causal.Version{Value: base}})
}

// includes reports whether the history a has all writes of the history b, by dot or by id.
func (r *rules) includes(a, b causal.Dots) bool {
	_, onlyB, err := r.branches(a, b)
	return err == nil && onlyB.own == 0
}
