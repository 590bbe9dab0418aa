package frozen

import (
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Two siblings can each have writes that the other lacks, as after a network partition. combine merges
// such a fork. Its sides may share writes in two ways: by dot, from before the fork, and by id, if a
// client has retried a write on the other side. Each shared write must count once.
//
// There are two strategies, which give the same counts:
//
//   - A three-way merge of the two sides. It takes one call of the resolver, but needs an ancestor with
//     exactly the shared writes, which may have to be built first.
//   - A replay: the writes that only one side has are applied to the other side one by one, each as the
//     change from its base. It needs no ancestor, but all versions of the replayed side; see replay.go.
//
// The choice depends only on the histories, so that all nodes show the same value.

// branch describes the writes that only one side of a fork has by dot.
type branch struct {
	// copies are the dots of the writes that the other side has as retries, or enough of them to show
	// that there are too many for an ancestor.
	copies []causal.Dot
	// retriedReplacements are the copies that are resets with a value.
	retriedReplacements []causal.Dot
	// minorityCopies counts the copies that have run without a majority; see minority.go.
	minorityCopies int
	// count is the number of all writes, and own that of the writes which are not copies.
	count, own int
	// resolutions counts the own writes by which a client has replaced siblings that it was shown.
	resolutions int
	// blind counts the writes without a context.
	blind  int
	resets int
	// creations counts the writes with the flag [causal.Creates].
	creations int
	// flags has the flags of all writes.
	flags causal.WriteFlags
	// reusesContext means that the other side has a different write with the context of one of these, and that
	// no client was told. It is set only for the first of two sides.
	reusesContext bool
	// hasOld means that some of the writes are too old to be found, so that the side cannot be replayed.
	hasOld bool
}

// addOld accounts for old versions that the log may lack. None of them is a retry, but each may be a reset
// or a resolution.
func (b *branch) addOld(old causal.Dots) {
	if old.Empty() {
		return
	}
	b.hasOld = true
	b.count++
	b.own++
	b.resets++
	b.resolutions++
}

// add counts a write. isCopy says that the other side has a write with the same id.
func (b *branch) add(s causal.Summary, isCopy bool) {
	b.count++
	b.flags |= s.Flags
	if fork.IsReset(s) {
		b.resets++
	}
	if s.Creates() {
		b.creations++
	}
	if isCopy {
		b.copies = fork.AppendForReplay(b.copies, s.Dot)
	}
	if isCopy && fork.IsReset(s) && !s.Deleted {
		b.retriedReplacements = fork.AppendForReplay(b.retriedReplacements, s.Dot)
	}
	if isCopy && s.Dot.Actor.InMinority() {
		b.minorityCopies++
	}
	if !isCopy || s.Kind == causal.KindNoContext { // equal values need not be retries
		b.own++
	}
	switch {
	case s.Kind == causal.KindNoContext:
		b.blind++
	case s.Kind == causal.KindResolution && !isCopy:
		b.resolutions++
	}
}

// branches compares two histories by write id.
func (r *rules) branches(a, b causal.Dots) (onlyA, onlyB branch, err error) {
	dotsA, dotsB := a.Minus(b), b.Minus(a)
	onlyA, onlyB, err = r.compare(dotsA, nil, dotsB, nil)
	if !fork.MayBeOld(err) {
		return onlyA, onlyB, err
	}
	// Versions are missing. Compare again, without insisting on those that are too old to have a retry.
	oldA := r.OldAmong(dotsA, r.StartOf(dotsB)())
	oldB := r.OldAmong(dotsB, r.StartOf(dotsA)())
	if oldA.Empty() && oldB.Empty() {
		return onlyA, onlyB, err
	}
	return r.compare(dotsA, oldA, dotsB, oldB)
}

// compare describes the writes among the disjoint sets a and b. Versions in oldA and oldB may be missing.
func (r *rules) compare(a, oldA, b, oldB causal.Dots) (onlyA, onlyB branch, err error) {
	if err := r.CheckLong(a.Minus(oldA).Union(b.Minus(oldB))); err != nil {
		return onlyA, onlyB, err
	}
	var writesOfB []causal.Summary
	inA := make(map[causal.WriteID]bool)         // for each id of b, whether a has it too
	byContext := make(map[causal.ContextTag]int) // indexes into writesOfB
	err = r.ScanWithOld(b, oldB, func(s causal.Summary) {
		byContext[s.ID.ContextTag()] = len(writesOfB)
		writesOfB = append(writesOfB, s)
		inA[s.ID] = false
	})
	if err != nil || (len(writesOfB) == 0 && oldB.Empty()) {
		return onlyA, onlyB, err
	}
	delete(inA, causal.WriteID{}) // versions without an id are not copies of each other
	err = r.ScanWithOld(a, oldA, func(s causal.Summary) {
		_, inB := inA[s.ID]
		onlyA.add(s, inB)
		if inB {
			inA[s.ID] = true
		}
		if i, ok := byContext[s.ID.ContextTag()]; ok && fork.IsUnreportedReuse(s, writesOfB[i]) {
			onlyA.reusesContext = true
		}
	})
	for _, s := range writesOfB {
		onlyB.add(s, inA[s.ID])
	}
	onlyA.addOld(oldA)
	onlyB.addOld(oldB)
	return onlyA, onlyB, err
}

// combine merges two sides that may each have many writes. It usually tries a shortcut first: one three-way
// merge, whose ancestor has exactly the writes that both sides have, by dot or by id. If that ancestor
// cannot be built, it replays one side on the other.
//
// In this example, a client has sent the same +1 to both sides, and others have then added 2,000 on each:
//
//	a: 9 → 10 → ... → 2,010     The largest common version is 9. The +1 and its retry have
//	b: 9 → 10 → ... → 2,010     one id, so the ancestor is 10, and the result 4,010.
func (r *rules) combine(a State, b version) (causal.Value, error) {
	onlyA, onlyB, err := r.branches(a.Seen, b.Seen)
	if err != nil {
		return a.Value, err
	}
	if onlyA.reusesContext {
		r.AddMark(fork.InexactReused)
	}
	if onlyA.blind == 0 { // otherwise the merge has a mark of its own
		r.MarkIfAttemptsDiffer(fork.InexactReused, slices.Concat(onlyA.copies, onlyB.copies)...)
	}
	keepsCopiesOfA := onlyA.minorityCopies < onlyB.minorityCopies
	keepsCopiesOfB := onlyB.minorityCopies < onlyA.minorityCopies
	switch {
	case r.addsNothing(onlyB, a.Seen) && !keepsCopiesOfB:
		// If all writes of one side are retries of the other's, the other side is the result.
		return a.Value, nil
	case r.addsNothing(onlyA, b.Seen) && !keepsCopiesOfA:
		return b.Value, nil
	case onlyA.resolutions > 0 && onlyB.resolutions > 0:
		// A resolution has no base, so it cannot be replayed. With one on each side, neither side can.
		return causal.Value{}, fork.ErrResolutions
	case onlyA.blind == onlyA.count && onlyB.blind == onlyB.count:
		// No writer has read anything, so there are no changes to add up.
		return r.MergeBlind(a, b)
	}

	threeWay := func(copies []causal.Dot) strategy {
		return func() (causal.Value, error) { return r.mergeFromCommon(a, b, copies) }
	}
	// Two attempts of a write can have different histories, so either side's copies may fit the ancestor.
	shortcuts := []strategy{threeWay(onlyA.copies), threeWay(onlyB.copies)}
	if keepsCopiesOfA {
		slices.Reverse(shortcuts) // the copies in the ancestor cancel those of their side
	}
	if onlyA.resets > 0 && onlyB.resets > 0 {
		// Both sides would subtract the ancestor's value; see resets.go.
		shortcuts = []strategy{func() (causal.Value, error) { return r.mergeRecreated(a, b, onlyA.copies) }}
	}
	replayA := func() (causal.Value, error) { return r.replay(b.State(), a.Seen) }
	replayB := func() (causal.Value, error) { return r.replay(a, b.Seen) }

	isAncestorReliable := !r.MayFollowLostDelete(onlyA.flags | onlyB.flags)
	if !isAncestorReliable {
		for i, shortcut := range shortcuts {
			shortcuts[i] = r.withMark(fork.InexactDelete, shortcut)
		}
	}

	// A side with old versions cannot be replayed. A side with writes that have no context should be,
	// because a three-way merge would add them up as if they were changes.
	switch {
	case onlyA.creations > 0 && onlyB.creations > 0 && onlyA.blind+onlyB.blind == 0:
		return r.tryStrategies([]strategy{replayB, replayA}) // only a replay counts equal creations once
	case onlyA.hasOld && onlyB.blind > 0:
		return replayB()
	case onlyA.hasOld:
		return r.tryStrategies(append(shortcuts, replayB))
	case onlyB.hasOld && onlyA.blind > 0:
		return replayA()
	case onlyB.hasOld:
		return r.tryStrategies(append(shortcuts, replayA))
	case onlyB.blind > 0:
		return r.tryStrategies(slices.Concat([]strategy{replayB}, shortcuts, []strategy{replayA}))
	case !isAncestorReliable:
		// Start from the value of the client that has seen the mark.
		replays := []strategy{replayB, replayA}
		if keepsCopiesOfB || (!keepsCopiesOfA && !onlyA.flags.Has(causal.SawMark)) {
			slices.Reverse(replays)
		}
		return r.tryStrategies(append(replays, shortcuts...))
	case keepsCopiesOfA:
		return r.tryStrategies(slices.Concat(shortcuts[:1], []strategy{replayB}, shortcuts[1:], []strategy{replayA}))
	case keepsCopiesOfB:
		return r.tryStrategies(slices.Concat(shortcuts[:1], []strategy{replayA}, shortcuts[1:], []strategy{replayB}))
	}
	_, commonWrites, err := r.common(a, b)
	switch {
	case r.Unreachable(err):
		return causal.Value{}, err
	case len(commonWrites) >= onlyB.count:
		// The replay is cheaper than building the ancestor.
		return r.tryStrategies(slices.Concat([]strategy{replayB}, shortcuts, []strategy{replayA}))
	case onlyA.own < onlyB.own:
		// A retried write is on both sides, and a replay keeps the other side's copy. So replay the side
		// with fewer writes of its own.
		return r.tryStrategies(append(shortcuts, replayA, replayB))
	}
	return r.tryStrategies(append(shortcuts, replayB, replayA))
}

// strategy is one method of merging two sides.
type strategy func() (causal.Value, error)

// withMark returns a strategy that marks the result of merge.
func (r *rules) withMark(inexact string, merge strategy) strategy {
	return func() (causal.Value, error) {
		value, err := merge()
		if err == nil {
			r.Inexact = inexact
		}
		return value, err
	}
}

// MaxStrategies is the number of strategies that combine may try.
const MaxStrategies = 4

// tryStrategies returns the result of the first strategy that does not fail with ErrHistory, starting at
// r.firstStrategy. Of several such errors it prefers missing versions, which may still arrive.
//
// All strategies count each write once, but they can differ in a field that both sides have overwritten. So
// it does not skip one whose versions may be on an unreachable node: a node that reaches it would show
// another value for the same siblings.
func (r *rules) tryStrategies(strategies []strategy) (causal.Value, error) {
	var failure error
	inexact := r.Inexact
	for i := range strategies {
		value, err := strategies[(r.firstStrategy+i)%len(strategies)]()
		if !errors.Is(err, fork.ErrHistory) || r.Unreachable(err) {
			return value, err
		}
		if r.Inexact != inexact {
			// The mark of a discarded result does not count. If it is that of a base, rebuilding the base sets it again.
			r.Inexact = inexact
			clear(r.Rebuilt)
		}
		if !errors.Is(failure, fork.ErrMissing) {
			failure = err
		}
	}
	return causal.Value{}, failure
}

// common returns the largest version that a and b have both seen, and their other common writes.
func (r *rules) common(a State, b version) (start State, writes []causal.Dot, err error) {
	both := a.Seen.Intersect(b.Seen)
	start = r.LargestWithin(both)
	err = r.ScanWrites(both.Minus(start.Seen), func(s causal.Summary) { writes = fork.AppendForReplay(writes, s.Dot) })
	return start, writes, err
}

// mergeFromCommon does a three-way merge of a and b. It builds their ancestor from their common history and
// the copies of writes that both have as retries.
func (r *rules) mergeFromCommon(a State, b version, copies []causal.Dot) (causal.Value, error) {
	start, shared, err := r.common(a, b)
	if err != nil {
		return causal.Value{}, err
	}
	ancestor, err := r.applyFew(start, slices.Concat(copies, shared), a.Seen.Intersect(b.Seen))
	if err != nil {
		return causal.Value{}, err
	}
	return r.MergeThreeWay(ancestor, a, b)
}
