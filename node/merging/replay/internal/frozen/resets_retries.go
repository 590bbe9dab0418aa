package frozen

import (
	"slices"

	"dynamo/node/model/causal"
)

// applyRetry returns the value of s with w, which is another attempt of one of its writes.
func (r *rules) applyRetry(s State, w version) (causal.Value, error) {
	if !r.changesWinner(s.Seen, w) {
		return s.Value, nil
	}
	base, err := r.Base(w)
	if err != nil {
		return causal.Value{}, err
	}
	return r.applyChange(base, s, w)
}

// changesWinner reports whether w is an attempt of the winner in the history seen, and so early that it loses. It is
// false if versions are missing: either winner is a correct result, so that is no reason to fail the merge.
func (r *rules) changesWinner(seen causal.Dots, w version) bool {
	if !w.IsReset() || w.Deleted || w.Kind() == causal.KindDetached {
		return false
	}
	rivals, err := r.ResetsOutside(seen.Minus(w.Label), w.Seen.Minus(w.Label))
	if err != nil || len(rivals) < 2 { // one of them is the other attempt, or has seen it
		return false
	}
	previous, err := r.WinnerOf(rivals)
	if err != nil || previous.Change().ID != w.Change().ID {
		return false
	}
	winner, err := r.WinnerOf(append(rivals, w))
	return err == nil && winner.Change().ID != w.Change().ID
}

// addsNothing reports whether a side has only retries that leave the value of the history other as it is.
func (r *rules) addsNothing(side branch, other causal.Dots) bool {
	if side.own > 0 {
		return false
	}
	retries, _ := r.Versions(causal.DotsOf(side.retriedReplacements...)) // see changesWinner for missing versions
	return !slices.ContainsFunc(retries, func(w version) bool { return r.changesWinner(other, w) })
}
