package replay

import (
	"cmp"
	"errors"
	"slices"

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

func deletesAll(s causal.Summary) bool { return s.Deleted && s.Flags.Has(causal.DeletesAll) }

// startsValue reports whether a write gives the key a value that does not build on an earlier one.
func startsValue(s causal.Summary) bool {
	return !s.Deleted && (isReset(s) || s.Kind == causal.KindFromNothing || s.Kind == causal.KindNoContext)
}

// noteDelete records a write if it is a delete without a context.
func (h *history) noteDelete(s causal.Summary) {
	if deletesAll(s) {
		h.blindDeletes = lastOfEachActor(h.blindDeletes.Union(causal.DotsOf(s.Dot)), 1)
	}
}

// markSurvivors marks the value that has just been merged from sides, if a change that only some of them have has
// survived a delete in the others. It fails only with ErrLong.
func (r *Replayer) markSurvivors(value causal.Value, sides []version) error {
	if value.Deleted || len(sides) < 2 || IsLasting(r.Inexact) || r.resolver.IgnoresAncestor {
		return nil
	}
	for _, v := range sides {
		if v.HasChange() {
			r.noteDelete(v.Summary())
		}
	}
	if r.blindDeletes.Empty() {
		return nil
	}
	all, _ := unionAndIntersection(sides)
	for tombstone := range r.blindDeletes.Intersect(all).All() {
		// A side that has the delete has dealt with its own survivors, and a client may have ended their mark.
		unmet := all
		for _, v := range sides {
			if v.seen.Contains(tombstone) {
				unmet = unmet.Minus(v.seen)
			}
		}
		found, err := r.hasSurvivor(tombstone, unmet, all)
		if errors.Is(err, ErrLong) {
			return err
		}
		if found || err != nil { // missing versions may hide one
			r.Inexact = InexactDelete
			break
		}
	}
	return nil
}

// markOfSurvivor returns the mark for the response to the draft v, which is stored beside the history before without a
// merge. So its client learns of a delete that v survives, as it would in the key's queue.
func (r *Replayer) markOfSurvivor(v version, before causal.Dots) string {
	defer func(inexact string) { r.Inexact = inexact }(r.Inexact)
	r.Inexact = ""
	_ = r.markSurvivors(v.Value, []version{{&causal.Version{}, before}, v}) // only a dry run gets an error
	return r.Inexact
}

// hasSurvivor reports whether a write among the candidates has survived a delete, in a value with the history all.
func (h *history) hasSurvivor(tombstone causal.Dot, candidates, all causal.Dots) (bool, error) {
	if candidates.Empty() {
		return false, nil
	}
	defer h.release(len(h.added))
	found, err := h.versions(causal.DotsOf(tombstone))
	if err != nil || !deletesAll(found[0].Summary()) { // the dot of a refused draft is used again
		return false, err
	}
	deletion := found[0]

	// A change of a later value can only build on a write that the delete has missed.
	var starts, changes []causal.Dot
	_, scanErr := h.scanRecent(all.Minus(deletion.seen), h.startOf(deletion.Label), func(s causal.Summary) {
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
	resets, resetsErr := h.resetsOutside(all, deletion.seen)
	wiped, _ := unionAndIntersection(append(resets, deletion))

	// A survivor was stored at about the time of the delete, so it is among the first of these changes.
	first, err := h.versions(earliest(causal.DotsOf(changes...).Minus(wiped), maxPageVersions))
	if err := cmp.Or(resetsErr, err); err != nil {
		return false, err
	}
	started := causal.DotsOf(starts...)
	return slices.ContainsFunc(first, func(v version) bool {
		if !v.changesValueOf(deletion) || !v.seen.Intersect(started).Empty() {
			return false
		}
		return !h.hasAttemptAmong(v, wiped)
	}), nil
}

// hasAttemptAmong reports whether dots are known to have another attempt of the write v. Its attempts count once, so a
// reset that removes one of them removes all.
func (h *history) hasAttemptAmong(v version, dots causal.Dots) bool {
	_, found, _ := h.findDuplicate(v.Summary().ID, dots.Minus(v.seen), h.startOf(v.Label)) // a gap proves nothing
	return found
}
