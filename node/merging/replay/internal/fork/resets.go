package fork

import (
	"slices"

	"dynamo/node/model/causal"
)

// A reset is a write whose value does not depend on the value that its client had read: a delete, a replacement
// or a revert. Among the resets that no other has seen, one is the winner: a value beats a delete, and then the newest wins.
//
// The attempts of a replacement have different times, and that of a rival can lie between them. The first stored attempt
// counts. Otherwise a value and its ancestor could rest on different winners, and a three-way merge would take that
// difference for a change.

// IsReset is [IsReset] for a version.
func (v Version) IsReset() bool {
	return IsReset(causal.Summary{Deleted: v.Deleted, Flags: v.Change().Flags})
}

// IsReset reports whether a write is a reset. Deletes from before storage format 7 lack the flag, and from format 9 on,
// an operation that leaves no value is none.
func IsReset(s causal.Summary) bool {
	return s.Flags.Has(causal.Reset) || (s.Deleted && !s.Flags.Has(causal.AsRequest))
}

// Clears reports whether v removes all writes that come before it in time order, whether it has seen them or not.
func (v Version) Clears() bool {
	return v.IsRequest() && v.Deleted && !v.Expired && v.Change().Flags.Has(causal.DeletesAll)
}

// DeletesAll reports whether s is a delete without a context.
func DeletesAll(s causal.Summary) bool { return s.Deleted && s.Flags.Has(causal.DeletesAll) }

// NoteDelete records a write if it is a delete without a context.
func (h *History) NoteDelete(s causal.Summary) {
	if DeletesAll(s) {
		h.BlindDeletes = LastOfEachActor(h.BlindDeletes.Union(causal.DotsOf(s.Dot)), 1)
	}
}

// HasAttemptAmong reports whether dots are known to have another attempt of the write v. Its attempts count once, so a
// reset that removes one of them removes all.
func (h *History) HasAttemptAmong(v Version, dots causal.Dots) bool {
	_, found, _ := h.FindDuplicate(v.Summary().ID, dots.Minus(v.Seen), h.StartOf(v.Label)) // a gap proves nothing
	return found
}

// ChangesValueOf reports whether v is a change of a value that shares some history with the one that tombstone removes.
func (v Version) ChangesValueOf(tombstone Version) bool {
	isChange := v.Kind().IsWrite() && v.Kind() != causal.KindFromNothing && !v.IsReset()
	return isChange && !v.Seen.Intersect(tombstone.Seen).Empty()
}

// WinnerOf returns the winner among some resets, with its value. There must be at least one.
func (r *Merger) WinnerOf(resets []Version) (Version, error) {
	var wiped causal.Dots
	for _, v := range resets {
		wiped = wiped.Union(v.Seen.Minus(v.Label))
	}
	for _, v := range slices.Backward(sortedByFirstAttempt(resets)) {
		if v.Label.SubsetOf(wiped) {
			continue
		}
		if v.Deleted {
			return v, nil
		}
		// Another reset may have seen another attempt of v.
		attempts, err := r.AttemptsAmong(v.Change().ID, wiped.Minus(v.Seen), func() uint64 { return v.TimeMs })
		if err != nil {
			return Version{}, err
		}
		if attempts.Empty() {
			return r.withValue(v)
		}
	}
	return Version{}, ErrDependent
}

// compareResets orders concurrent resets, with the winner last.
func compareResets(a, b Version) int {
	switch {
	case a.Deleted == b.Deleted:
		return CompareTimes(a, b)
	case a.Deleted:
		return -1
	}
	return 1
}

// withValue returns a reset with its value, which the results of resetsOutside lack.
func (r *Merger) withValue(v Version) (Version, error) {
	if isOutline := r.index.outlines[v.Dot()].Version == v.Version; !isOutline {
		return v, nil
	}
	found, err := r.Versions(v.Label)
	if err != nil {
		return Version{}, err
	}
	whole := found[0]
	if whole.Expired { // on a replica that had missed its successor
		whole.Version = new(*whole.Version)
		whole.Value, err = r.RecoverValue(whole.Seen)
	}
	return whole, err
}

// sortedByFirstAttempt returns resets in the order that compareResets gives their first attempts.
func sortedByFirstAttempt(resets []Version) []Version {
	sorted := slices.SortedFunc(slices.Values(resets), compareResets)
	first := make(map[causal.WriteID]Version, len(sorted))
	for _, v := range slices.Backward(sorted) {
		first[v.Change().ID] = v
	}
	slices.SortStableFunc(sorted, func(a, b Version) int {
		if a.Deleted || b.Deleted { // a delete may have no id
			return compareResets(a, b)
		}
		return compareResets(first[a.Change().ID], first[b.Change().ID])
	})
	return sorted
}
