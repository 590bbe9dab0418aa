package frozen

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Resets overlap instead of adding up:
//
//	A key has the value of one reset, plus the changes that no reset has seen.
//
//	a:1 = 500 ─┬─ a:2 = 100, a replacement     Alone, it is the change from 500 to 100.
//	           ├─ b:1 = 503                    The value is now 103.
//	           └─ c:1 = 20, a replacement      a:2 has already removed the 500. The change from 100 to 20 gives 23.
//
// The rivals of a reset are the resets that its client had not seen. Without rivals, it is merged like any change.

// applyChange applies the change from base to w to the value of s. The caller must have checked
// that s does not already contain this write.
func (r *rules) applyChange(base causal.Value, s State, w version) (causal.Value, error) {
	isBaseReliable := !r.MayFollowLostDelete(w.Change().Flags)
	deletesNothing := w.Deleted && (s.Value.Deleted || (base.Deleted && isBaseReliable))
	if !isBaseReliable && !w.IsReset() {
		// w may make up for a lost delete that s has applied.
		r.Inexact = cmp.Or(r.MarkSeenBy(w), r.Inexact)
	}
	if !w.IsReset() || deletesNothing {
		return r.MergeChange(base, s, w)
	}
	isBasedOnWinner := !r.basedOnWinner.Empty() && r.basedOnWinner.SubsetOf(s.Seen)
	r.basedOnWinner = nil
	before := w.Seen.Minus(w.Label)
	rivals, err := r.ResetsOutside(s.Seen.Minus(w.Label), before)
	if err != nil {
		return causal.Value{}, err
	}
	if areLegacyDeletes(w) && areLegacyDeletes(rivals...) {
		return r.applyLegacyDelete(base, s, w)
	}

	// The client of a detached delete had not seen all of its history, so it is not known what it has in common
	// with another reset, unless that has seen all of it.
	wiped, _ := fork.UnionAndIntersection(rivals)
	overlaps := len(rivals) > 0 || !isBaseReliable
	isUnclear := overlaps && w.Kind() == causal.KindDetached && !before.SubsetOf(wiped)
	if isUnclear || r.HasDetachedReset(s.Seen.Minus(w.Seen).Minus(wiped)) {
		r.Inexact = fork.InexactDelete
	}
	if isUnclear || !overlaps {
		return r.MergeThreeWay(base, s, w)
	}
	value, err := r.applyOverlapping(base, s, w, rivals, isBasedOnWinner)
	if !isBaseReliable && errors.Is(err, fork.ErrHistory) && !r.Unreachable(err) {
		r.Inexact = cmp.Or(r.MarkSeenBy(w), fork.InexactDelete) // the other writes cannot be replayed
		return r.MergeThreeWay(base, s, w)
	}
	value.TimeMs = max(s.Value.TimeMs, w.TimeMs) // a checkpoint bounds the age of its writes by its time; see fork/old.go
	return value, err
}

// maxRepeatedChanges is the number of changes up to which each reset of a fork may replay them again.
const maxRepeatedChanges = 16

// applyOverlapping is like applyChange, for a reset with rivals or after a lost delete. Its change is from the value
// that its history has together with theirs, to the value of the winner. isBasedOnWinner says that s is known to be based on the
// winner of its own resets.
func (r *rules) applyOverlapping(base causal.Value, s State, w version, rivals []version, isBasedOnWinner bool) (causal.Value, error) {
	defer r.WithoutPause()() // an intermediate value is of no use as a checkpoint
	before := w.Seen.Minus(w.Label)
	wiped, _ := fork.UnionAndIntersection(rivals)
	winner, err := r.WinnerOf(append(slices.Clip(rivals), w))
	if err != nil {
		return causal.Value{}, err
	}
	if s.Seen.SubsetOf(wiped.Union(w.Seen)) {
		return winner.Value, nil
	}
	if winner.Deleted && !base.Deleted && !r.Resolver.MergesDeletes && !before.SubsetOf(wiped) {
		return r.MergeThreeWay(base, s, w) // the changes win over the delete
	}
	ofWinner := stateAfterReset(winner, wiped.Union(before))
	if r.MayFollowLostDelete(w.Change().Flags) {
		if s.Seen.Minus(ofWinner.Seen).Exceeds(fork.LongDots) {
			return causal.Value{}, fork.ErrTooCostly // this replay cannot pause, and would block the key's queue
		}
		return r.replay(ofWinner, s.Seen.Minus(w.Label))
	}
	own, err := r.ResetsOutside(before, wiped)
	if err != nil {
		return causal.Value{}, err
	}
	// If a replay of many changes has put them on the winner, each further reset need not repeat it.
	isPredictable := isBasedOnWinner || r.isPredictable(slices.Concat(rivals, own), winner)
	isLong := !isPredictable && s.Seen.Minus(ofWinner.Seen).Exceeds(maxRepeatedChanges)
	if (isBasedOnWinner || isLong) && !winner.Deleted && w.IsInTimeOrder() {
		defer func() { r.basedOnWinner = s.Seen.Union(w.Label) }()
	}
	if !isPredictable {
		return r.replay(ofWinner, s.Seen.Minus(w.Label))
	}
	base, err = r.valueWithResets(State{Value: base, Seen: before}, rivals, own)
	if err != nil || base.SameContent(&winner.Value) {
		return s.Value, err
	}
	return r.MergeThreeWay(base, s, winner)
}

// stateAfterReset returns the state to which the changes that survive a reset are applied again. A delete counts as older
// than all of them. Otherwise the first survivor would get its time, and each field that it lacks would look as if it
// had been removed after the other survivors.
func stateAfterReset(winner version, wiped causal.Dots) State {
	s := State{Value: winner.Value, Seen: wiped}
	if winner.Deleted && winner.IsInTimeOrder() {
		s.Value.TimeMs = 0
	}
	return s
}

// isPredictable reports whether a value with these resets is known to rest on their winner, so that the value of
// the reset next can take its place. There are two exceptions:
//
//   - The attempts of one write have different times, and release 0.8 may have merged the value with either.
//   - If the resolver does not merge deletes, a change may have won over one, which has then removed nothing.
func (r *rules) isPredictable(resets []version, next version) bool {
	ids := make(map[causal.WriteID]bool, len(resets))
	for _, v := range resets {
		if v.Deleted && !next.Deleted && !r.Resolver.MergesDeletes {
			return false
		}
		if !v.Deleted && ids[v.Change().ID] {
			return false
		}
		ids[v.Change().ID] = true
	}
	return true
}

// valueWithResets returns the value that s has together with the histories of some resets that it lacks. own are
// the resets of s that those have not seen.
func (r *rules) valueWithResets(s State, resets, own []version) (causal.Value, error) {
	defer func(inexact string) { r.Inexact = inexact }(r.Inexact) // the mark of an intermediate value does not count
	all := slices.Concat(resets, own)
	winner, err := r.WinnerOf(all)
	if err != nil {
		return causal.Value{}, err
	}
	wiped, _ := fork.UnionAndIntersection(all)
	if len(own) == 0 && !s.Seen.SubsetOf(wiped) {
		value, err := r.replaceCommon(s, wiped, winner)
		if !errors.Is(err, fork.ErrDependent) {
			return value, err
		}
	}
	return r.replay(stateAfterReset(winner, wiped), s.Seen)
}

// replaceCommon replaces the part of s that is in the history wiped by the value of winner. That takes one merge,
// however many changes s has besides. It fails with errDependent unless those are all plain changes that wiped lacks.
func (r *rules) replaceCommon(s State, wiped causal.Dots, winner version) (causal.Value, error) {
	changes, _, err := r.branches(s.Seen, wiped)
	if err != nil {
		return causal.Value{}, err
	}
	if len(changes.copies) > 0 || changes.blind > 0 || changes.resets > 0 || changes.creations > 0 {
		return causal.Value{}, fork.ErrDependent
	}
	r.Inexact = "" // valueWithResets restores it
	common, err := r.ValueOf(s.Seen.Intersect(wiped))
	if err != nil {
		return causal.Value{}, err
	}
	if r.Inexact == fork.InexactDelete {
		return causal.Value{}, fork.ErrDependent // that part alone has lost a delete, which may have taken effect in s
	}
	return r.MergeThreeWay(common, s, winner)
}

// mergeRecreated merges sides that have each reset their whole common history. Their ancestor is the value of the
// losing side's reset, with the retried writes that no reset has seen. copies are the writes of a that b has as
// retries. It fails with errDependent for sides whose resets overlap in any other way.
func (r *rules) mergeRecreated(a State, b version, copies []causal.Dot) (causal.Value, error) {
	inA, errA := r.ResetsOutside(a.Seen, b.Seen)
	inB, errB := r.ResetsOutside(b.Seen, a.Seen)
	if err := cmp.Or(errA, errB); err != nil {
		return causal.Value{}, err
	}
	common := a.Seen.Intersect(b.Seen)
	wipedA, _ := fork.UnionAndIntersection(inA)
	wipedB, _ := fork.UnionAndIntersection(inB)
	wiped := wipedA.Union(wipedB)
	if !common.SubsetOf(wipedA) || !common.SubsetOf(wipedB) || r.HasDetachedReset(a.Seen.Union(b.Seen).Minus(wiped)) {
		return causal.Value{}, fork.ErrDependent
	}
	start := State{Value: causal.Value{Deleted: true}}
	if len(inA) > 0 && len(inB) > 0 && !areLegacyDeletes(slices.Concat(inA, inB)...) {
		loser, err := r.loserOf(inA, inB)
		if err != nil {
			return causal.Value{}, err
		}
		// Both sides have removed a write that has a third attempt in common, so applyAll must skip it.
		start = State{Value: loser, Seen: common}
	}
	idsA, errA := r.idsOutside(wipedA, b.Seen)
	idsB, errB := r.idsOutside(wipedB, a.Seen)
	retried, err := r.inCausalOrder(copies)
	if err = cmp.Or(errA, errB, err); err != nil {
		return causal.Value{}, err
	}
	// A write that only one side has removed stays in the ancestor, so that the merge removes it.
	retried = slices.DeleteFunc(retried, func(w version) bool { return w.IsReset() || (idsA[w.Summary().ID] && idsB[w.Summary().ID]) })
	ancestor, err := r.applyAll(start, retried, wiped)
	if err != nil {
		return causal.Value{}, err
	}
	return r.MergeThreeWay(ancestor, a, b)
}

// loserOf returns the value on which one of two sides rests, given that the winner of the other side wins over all.
// a and b are their resets.
func (r *rules) loserOf(a, b []version) (causal.Value, error) {
	ofA, errA := r.WinnerOf(a)
	ofB, errB := r.WinnerOf(b)
	winner, err := r.WinnerOf(slices.Concat(a, b))
	switch err = cmp.Or(errA, errB, err); {
	case err != nil:
		return causal.Value{}, err
	case !r.isPredictable(a, winner) || !r.isPredictable(b, winner):
		return causal.Value{}, fork.ErrDependent
	case winner.SameContent(&ofA.Value):
		return ofB.Value, nil
	case winner.SameContent(&ofB.Value):
		return ofA.Value, nil
	}
	return causal.Value{}, fork.ErrDependent
}

// idsOutside returns the ids of the writes in seen that the history other lacks by dot. It may leave out
// writes that are too old to have a retry in other.
func (r *rules) idsOutside(seen, other causal.Dots) (map[causal.WriteID]bool, error) {
	ids := make(map[causal.WriteID]bool)
	_, err := r.ScanRecent(seen.Minus(other), r.StartOf(other.Minus(seen)), func(s causal.Summary) { ids[s.ID] = true })
	delete(ids, causal.WriteID{})
	return ids, err
}
