package replay

import (
	"slices"

	"dynamo/node/model/causal"
)

// The attempts of a replacement have different times, and that of a rival can lie between them:
//
//	a:1 = 50, at 1 s     the first attempt
//	b:1 = 20, at 2 s     a rival
//	b:2 = 50, at 3 s     the retry, on a replica that lacks a:1
//
// The first stored attempt counts, so the value is 20 in any order of the merges. Otherwise a value and its ancestor
// could rest on different winners, and a three-way merge would take that difference for a change.

// sortedByFirstAttempt returns resets in the order that compareResets gives their first attempts.
func sortedByFirstAttempt(resets []version) []version {
	sorted := slices.SortedFunc(slices.Values(resets), compareResets)
	first := make(map[causal.WriteID]version, len(sorted))
	for _, v := range slices.Backward(sorted) {
		first[v.Change().ID] = v
	}
	slices.SortStableFunc(sorted, func(a, b version) int {
		if a.Deleted || b.Deleted { // a delete may have no id
			return compareResets(a, b)
		}
		return compareResets(first[a.Change().ID], first[b.Change().ID])
	})
	return sorted
}

// applyRetry returns the value of s with w, which is another attempt of one of its writes.
func (r *Replayer) applyRetry(s State, w version) (causal.Value, error) {
	if !r.changesWinner(s.Seen, w) {
		return s.Value, nil
	}
	base, err := r.base(w)
	if err != nil {
		return causal.Value{}, err
	}
	return r.applyChange(base, s, w)
}

// changesWinner reports whether w is an attempt of the winner in the history seen, and so early that it loses. It is
// false if versions are missing: either winner is a correct result, so that is no reason to fail the merge.
func (r *Replayer) changesWinner(seen causal.Dots, w version) bool {
	if !w.isReset() || w.Deleted || w.kind() == causal.KindDetached {
		return false
	}
	rivals, err := r.resetsOutside(seen.Minus(w.Label), w.seen.Minus(w.Label))
	if err != nil || len(rivals) < 2 { // one of them is the other attempt, or has seen it
		return false
	}
	previous, err := r.winnerOf(rivals)
	if err != nil || previous.Change().ID != w.Change().ID {
		return false
	}
	winner, err := r.winnerOf(append(rivals, w))
	return err == nil && winner.Change().ID != w.Change().ID
}

// addsNothing reports whether a side has only retries that leave the value of the history other as it is.
func (r *Replayer) addsNothing(side branch, other causal.Dots) bool {
	if side.own > 0 {
		return false
	}
	retries, _ := r.versions(causal.DotsOf(side.retriedReplacements...)) // see changesWinner for missing versions
	return !slices.ContainsFunc(retries, func(w version) bool { return r.changesWinner(other, w) })
}
