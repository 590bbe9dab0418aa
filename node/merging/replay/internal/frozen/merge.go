package frozen

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Input is the input of [Merge].
type Input struct {
	// Sides are the siblings to merge. With Onto, they are one write, which comes after that state as in the key's queue. That
	// write must be among the known versions.
	Sides []version
	Onto  *State
	// Siblings, if not nil, give the result its deadline and metadata, and make the merge look for survivors of deletes.
	// They are Sides, and the expiry markers beside them.
	Siblings []version
	// SkipsTimeOrder selects the order of merge.go, as on a node that lacks versions. FirstStrategy is the strategy for
	// combining two sides that it tries first.
	SkipsTimeOrder bool
	FirstStrategy  int
}

// rules is the state of one call of [Merge].
type rules struct {
	*fork.Merger
	firstStrategy  int
	skipsTimeOrder bool
	// basedOnWinner, if not empty, is the history of a value that is known to be based on the winner of its resets.
	basedOnWinner causal.Dots
}

// Merge returns the value that release 0.16 gives some sides. A paused merge fails with an *unfinished.
func Merge(m *fork.Merger, in Input) (s State, err error) {
	r := &rules{Merger: m, firstStrategy: in.FirstStrategy, skipsTimeOrder: in.SkipsTimeOrder}
	if in.Onto != nil {
		s.Value, err = r.mergeLast(*in.Onto, in.Sides[0])
		if err == nil {
			err = r.markSurvivors(s.Value, []version{{Version: &causal.Version{}, Seen: in.Onto.Seen}, in.Sides[0]})
		}
		return s, err
	}
	s, err = r.merge(in.Sides)
	if in.Siblings == nil {
		return s, err
	}
	if step, isPaused := errors.AsType[*fork.Unfinished](err); isPaused {
		step.Value = r.withSetAttributes(step.Value, in.Siblings)
		_ = r.markSurvivors(step.Value, in.Sides) // a queue is not brief
	}
	if err != nil {
		return s, err
	}
	s.Value = r.withAttributes(s.Value, in.Siblings)
	if r.Prefix != nil {
		r.Prefix.Value = r.Prefix.Value.WithAttributesOf(causal.Version{Value: s.Value})
	}
	if err := r.markSurvivors(s.Value, in.Sides); err != nil {
		return s, err
	}
	if slices.ContainsFunc(in.Sides, func(v version) bool { return r.revivesBesideNewValue(v, in.Sides) }) {
		r.AddMark(fork.InexactExpired)
	}
	return s, nil
}

// Writes of storage format 8 are applied in the order of their times; see timeorder.go. The rest of this file has the merge for
// earlier siblings, and for forks that lack some of their versions.
//
// That merge starts with the sibling that has the largest history, and adds the others one by one. Usually
// the value so far has all that a sibling's writer had read, and lacks only that writer's change:
//
//	a:1 = 10 ─┬─ a:2 = 12     Start with 12. The base of b:1 is 10, so one three-way merge adds its 5.
//	          └─ b:1 = 15     If a:2 had the same write id, b:1 would be a retry, and the result 12.
//
// That is apply. If the sibling brings further writes that the value lacks, combine takes over.

// merge returns the value of some siblings.
func (r *rules) merge(heads []version) (State, error) {
	if slicesx.All(heads, func(v version) bool { return v.Deleted }) {
		return State{Value: causal.Value{Deleted: true}}, nil
	}
	if !r.followsTime(heads) {
		return r.mergeLargestFirst(heads)
	}
	value, err := r.mergeByTimeOr(heads, func() (causal.Value, error) {
		s, err := r.mergeLargestFirst(slices.Clone(heads))
		return s.Value, err
	})
	return State{Value: value}, err
}

// mergeLargestFirst starts with the sibling that has the largest history and adds the others to it.
func (r *rules) mergeLargestFirst(heads []version) (State, error) {
	if slices.ContainsFunc(heads, version.IsBundle) && !r.Resolver.IgnoresAncestor {
		return r.mergeBundles(heads)
	}
	heads = slicesx.Without(heads, func(v version) bool {
		return v.Deleted && !v.HasChange() && !r.Resolver.MergesDeletes // as before format 3
	})
	if r.Resolver.RequiresBase && hasUnrelatedOldValues(heads) {
		return State{}, fork.ErrUntraced
	}
	slices.SortFunc(heads, fork.LargestFirst)
	if value, ok, err := r.mergeBesideBlind(heads); ok {
		return State{Value: value}, err
	}
	s := heads[0].State()
	for _, v := range heads[1:] {
		value, err := r.add(s, v)
		if errors.Is(err, fork.ErrHistory) && slices.ContainsFunc(heads, fork.HasNoID) {
			return r.mergeLegacy(heads, err)
		}
		if err != nil {
			return State{}, err
		}
		s = s.With(v, value)
	}
	return s, nil
}

// add returns the value of s merged with one more sibling.
func (r *rules) add(s State, v version) (causal.Value, error) {
	switch {
	case v.Seen.SubsetOf(s.Seen):
		return s.Value, nil
	case r.Resolver.IgnoresAncestor:
		return r.MergeTwoWay(s, v)
	case v.History == nil:
		return causal.Value{}, fork.ErrUntraced
	}
	isChange := v.Kind() != causal.KindCheckpoint && v.Kind() != causal.KindResolution
	if v.Kind() == causal.KindFromNothing && v.Change().Flags.Has(causal.Creates) && v.Seen.Minus(v.Label).SubsetOf(s.Seen) {
		return r.replay(s, v.Seen) // it may repeat a creation of s
	}
	if isChange && v.Seen.Minus(v.Label).SubsetOf(s.Seen) && !r.hasMinorityAttempt(s, v) {
		// Only v itself is new. If its base is lost, the other side may still be replayed on it.
		if value, err := r.apply(s, v); !errors.Is(err, fork.ErrNoBase) || r.Unreachable(err) {
			return value, err
		}
	}
	return r.combine(s, v)
}

// apply applies the change made by the write w to the value of s, unless s already contains another
// attempt of that write. A writer cannot have seen such an attempt, so only the dots of s outside
// w's history are searched.
func (r *rules) apply(s State, w version) (causal.Value, error) {
	switch {
	case w.History == nil || w.Collapsed():
		return causal.Value{}, fork.ErrNoBase
	case w.Kind() == causal.KindNoContext:
		return r.ApplyBlind(s, w)
	}
	base, baseErr := r.Base(w)
	if r.Unreachable(baseErr) {
		return causal.Value{}, baseErr // spares a search that grows while the partition lasts
	}
	m, err := r.Search(w.Summary(), s.Seen.Minus(w.Seen), r.StartOf(w.Label))
	if err != nil {
		return s.Value, err
	}
	if m.IsRetry {
		r.MarkIfAttemptsDiffer(fork.InexactReused, m.Attempt, w.Dot())
		return r.applyRetry(s, w)
	}
	if m.Unreported {
		r.AddMark(fork.InexactReused)
	}
	if baseErr != nil {
		return causal.Value{}, baseErr
	}
	return r.applyChange(base, s, w)
}

// applyFew applies a bounded number of writes to s, in causal order. Every write in the set within
// must be in s or in writes. If a write had seen dots outside within, applyFew checks that it has the
// same effect without them, and otherwise returns errDependent.
func (r *rules) applyFew(s State, writes []causal.Dot, within causal.Dots) (causal.Value, error) {
	versions, err := r.inCausalOrder(writes)
	if err != nil {
		return causal.Value{}, err
	}
	return r.applyAll(s, versions, within)
}

// applyAll is like applyFew, but for writes that are in order.
func (r *rules) applyAll(s State, writes []version, within causal.Dots) (causal.Value, error) {
	for _, w := range writes {
		value, err := r.apply(s, w)
		if err != nil {
			return causal.Value{}, err
		}
		if !w.Seen.Minus(w.Label).SubsetOf(within) && !r.sameChange(s.Value, value, w) {
			return causal.Value{}, fork.ErrDependent
		}
		// Only the change of w has been applied, not those that its writer had seen.
		s = State{Value: value, Seen: s.Seen.Union(w.Label), ClearedMs: s.ClearedMs, Label: s.Label.Union(w.Label)}
	}
	return s.Value, nil
}

func (r *rules) inCausalOrder(writes []causal.Dot) ([]version, error) {
	if len(writes) > causal.MaxMerges {
		return nil, fork.ErrTooCostly
	}
	versions, err := r.Versions(causal.DotsOf(writes...))
	if slices.ContainsFunc(versions, fork.IsMarker) {
		return nil, fork.ErrValueExpired
	}
	slices.SortFunc(versions, fork.CausalOrder)
	return versions, err
}

// sameChange reports whether the change from before to after is the one that w made to its base.
func (r *rules) sameChange(before, after causal.Value, w version) bool {
	base, err := r.Base(w)
	if err != nil {
		return false
	}
	value, err := r.MergeThreeWay(before, State{Value: after}, version{Version: &causal.Version{Value: base}})
	return err == nil && value.SameContent(&w.Value)
}

// mergeBundles merges the siblings that are not deferred, and replays all deferred writes on the
// result.
func (r *rules) mergeBundles(heads []version) (State, error) {
	all, _ := fork.UnionAndIntersection(heads)
	others := slicesx.Without(heads, version.Deferred)
	seen, _ := fork.UnionAndIntersection(others)
	if err := r.CheckLong(all.Minus(seen)); err != nil {
		return State{}, err
	}
	s, err := r.merge(others)
	if err != nil {
		return State{}, err
	}
	s.Seen = seen
	if len(others) == 0 {
		s = r.LargestWithin(all)
	}
	s.Value, err = r.replay(s, all)
	return s, err
}

// mergeBesideBlind merges siblings whose histories differ by writes both with and without a context.
// Those do not commute, and the usual order, largest history first, changes as clients go on writing:
//
//	create 100; put 90 without a context     100, the larger one
//	change that 90 to 89                     99 in time order; 189 if the creation came last
//
// ok is false if there is no such mix, or if no node can replay all of the writes.
func (r *rules) mergeBesideBlind(heads []version) (value causal.Value, ok bool, err error) {
	some, all := fork.UnionAndIntersection(heads)
	diverged := some.Minus(all)
	if diverged.Empty() || diverged.Exceeds(causal.MaxMerges) || r.Resolver.IgnoresAncestor {
		return value, false, nil
	}
	var found branch
	var dots []causal.Dot
	err = r.ScanWrites(diverged, func(s causal.Summary) {
		found.add(s, false)
		dots = append(dots, s.Dot)
	})
	if err != nil || found.blind == 0 || found.blind == found.count || found.resolutions > 0 {
		return value, false, nil
	}
	s, shared, commonErr := r.common(State{Seen: all}, version{Seen: all})
	writes, err := r.inCausalOrder(append(shared, dots...))
	if err = cmp.Or(commonErr, err); err != nil {
		return value, r.Unreachable(err), err
	}
	fork.SortByTime(writes)

	// Start at the last write that had seen all earlier ones.
	earlier, rest := s.Seen, writes
	for i, w := range writes {
		if earlier = earlier.Union(w.Label); earlier.SubsetOf(w.Seen) && w.Kind() != causal.KindDetached {
			s, rest = w.State(), writes[i+1:]
		}
	}
	value, err = r.applyAll(s, rest, some)
	return value, !errors.Is(err, fork.ErrHistory) || r.Unreachable(err), err
}
