package replay

import (
	"dynamo/internal/slicesx"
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
func (r *Replayer) applyLegacyDelete(base causal.Value, s State, w version) (_ causal.Value, err error) {
	if !base.Deleted && !s.Value.Deleted {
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
	others, err := r.resetsOutside(s.Seen.Minus(w.Label), before)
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
		base, err = r.applyLegacyDelete(value, State{Value: base, Seen: before}, tombstone)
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
	earlier, err := r.resetsOutside(seen, removed)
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

// includes reports whether the history a has all writes of the history b, by dot or by id.
func (r *Replayer) includes(a, b causal.Dots) bool {
	_, onlyB, err := r.branches(a, b)
	return err == nil && onlyB.own == 0
}
