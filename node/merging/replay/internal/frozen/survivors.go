package frozen

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A delete without a context is meant to leave nothing. But it removes only what its coordinator has found, so a
// concurrent change of the deleted value survives it, as a fragment that no client has written:
//
//	a:1 = {name, 100 visits} ─┬─ a:2, a delete without a context
//	                          └─ b:1 = {name, 101 visits}          The merge is {1 visit}.
//
// Such a tombstone has the flag [causal.DeletesAll], and the merge in which it first meets a survivor is marked. A write
// that creates or replaces the value is no survivor, and neither are the changes of its value: they may all count as
// later than the delete.
//
// Every merge searches the writes that its sides do not share, and notes these tombstones on the way. A key without
// them therefore pays nothing.

// startsValue reports whether a write gives the key a value that does not build on an earlier one.
func startsValue(s causal.Summary) bool {
	return !s.Deleted && (fork.IsReset(s) || s.Kind == causal.KindFromNothing || s.Kind == causal.KindNoContext)
}

// markSurvivors marks the value that has just been merged from sides, if a change that only some of them have has
// survived a delete in the others. It fails only with ErrLong.
func (r *rules) markSurvivors(value causal.Value, sides []version) error {
	if value.Deleted || len(sides) < 2 || fork.IsLasting(r.Inexact) || r.Resolver.IgnoresAncestor {
		return nil
	}
	for _, v := range sides {
		if v.HasChange() {
			r.NoteDelete(v.Summary())
		}
	}
	if r.BlindDeletes.Empty() {
		return nil
	}
	all, _ := fork.UnionAndIntersection(sides)
	for tombstone := range r.BlindDeletes.Intersect(all).All() {
		// A side that has the delete has dealt with its own survivors, and a client may have ended their mark.
		unmet := all
		for _, v := range sides {
			if v.Seen.Contains(tombstone) {
				unmet = unmet.Minus(v.Seen)
			}
		}
		found, err := r.hasSurvivor(tombstone, unmet, all)
		if errors.Is(err, fork.ErrLong) {
			return err
		}
		if found || err != nil { // missing versions may hide one
			r.Inexact = fork.InexactDelete
			break
		}
	}
	return nil
}

// hasSurvivor reports whether a write among the candidates has survived a delete, in a value with the history all.
func (r *rules) hasSurvivor(tombstone causal.Dot, candidates, all causal.Dots) (bool, error) {
	if candidates.Empty() {
		return false, nil
	}
	defer r.Release(len(r.Added))
	found, err := r.Versions(causal.DotsOf(tombstone))
	if err != nil || !fork.DeletesAll(found[0].Summary()) { // the dot of a refused draft is used again
		return false, err
	}
	deletion := found[0]

	// A change of a later value can only build on a write that the delete has missed.
	var starts, changes []causal.Dot
	_, scanErr := r.ScanRecent(all.Minus(deletion.Seen), r.StartOf(deletion.Label), func(s causal.Summary) {
		switch {
		case startsValue(s):
			starts = append(starts, s.Dot)
		case !s.Deleted && candidates.Contains(s.Dot):
			changes = append(changes, s.Dot)
		}
	})
	if scanErr != nil || len(changes) == 0 {
		return false, scanErr
	}
	resets, resetsErr := r.ResetsOutside(all, deletion.Seen)
	wiped, _ := fork.UnionAndIntersection(append(resets, deletion))

	// A survivor was stored at about the time of the delete, so it is among the first of these changes.
	first, err := r.Versions(fork.Earliest(causal.DotsOf(changes...).Minus(wiped), fork.MaxPageVersions))
	if err := cmp.Or(resetsErr, err); err != nil {
		return false, err
	}
	started := causal.DotsOf(starts...)
	return slices.ContainsFunc(first, func(v version) bool {
		if !v.ChangesValueOf(deletion) || !v.Seen.Intersect(started).Empty() {
			return false
		}
		return !r.HasAttemptAmong(v, wiped)
	}), nil
}

// revivesBesideNewValue reports whether the head v has changed a value after its deadline, while another head has started the
// key anew.
func (r *rules) revivesBesideNewValue(v version, heads []version) bool {
	isNewValue := func(w version) bool { return !w.Deleted && w.HasChange() && w.Seen.Intersect(v.Seen).Empty() }
	if r.Resolver.IgnoresAncestor || v.Deleted || !v.Kind().IsWrite() || !slices.ContainsFunc(heads, isNewValue) {
		return false
	}
	before := v.Seen.Minus(v.Label)
	r.DecodePast(fork.Latest(before, 1))
	_, found := r.Find(func(parent version) bool {
		return parent.ExpiresMs != 0 && parent.ExpiresMs <= v.TimeMs && parent.Seen.Equal(before)
	})
	return found
}
