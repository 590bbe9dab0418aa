package frozen

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A fork gives what the key's queue would have given, had it received all writes one by one. Changes need not commute,
// so the order matters:
//
//	a:1 ─┬─ a:2, 1 s: on hold ── a:3, 3 s: a note
//	     └─ b:1, 2 s: paid
//
// One merge of a:3 and b:1 would count "on hold" as of 3 s, and take the payment back. So the merge finds the latest
// version that is a prefix of the time order, here a:2 (prefix.go), and applies all other writes to its value, one by one.
//
// Siblings are merged like this if one of them has the flag [causal.InTimeOrder]. Others keep the value that earlier releases
// have shown for them, by the order of merge.go, also as a part of a later fork; see formats.go. That order remains if
// versions are gone, or the resolver rejects one that has been overwritten. The result is then marked.
//
// The order does not matter if all writes of a fork are additions, as those of a busy counter are. A long one then needs
// neither their values nor a call for each, so it too is merged as in merge.go.

// errUnflagged means that a replay has met a write that needs mergeAroundFixed.
var errUnflagged = errors.New("the fork has a write without the flag for time order")

// followsTime reports whether some siblings may be merged in time order.
func (r *rules) followsTime(heads []version) bool {
	if len(heads) < 2 || r.Resolver.IgnoresAncestor || r.skipsTimeOrder {
		return false
	}
	isLegacy := func(v version) bool { return !v.IsInTimeOrder() && fork.HasNoID(v) }
	return slices.ContainsFunc(heads, version.IsInTimeOrder) && !slices.ContainsFunc(heads, isLegacy)
}

// mergeByTimeOr returns the value of some sides in time order or, where that does not apply, the result of other.
func (r *rules) mergeByTimeOr(sides []version, other strategy) (causal.Value, error) {
	inexact := r.Inexact
	value, err := r.mergeByTime(sides)
	isImpossible := (errors.Is(err, fork.ErrHistory) && !r.Unreachable(err)) || fork.IsRejection(err)
	if !isImpossible && !errors.Is(err, fork.ErrOtherOrder) {
		return value, err
	}
	r.DiscardSince(inexact)

	value, err = other()
	_, isPaused := errors.AsType[*fork.Unfinished](err)
	hasOneOrder := len(sides) == 2 && !fork.DivergedDots(sides).Exceeds(2)
	if isImpossible && !hasOneOrder && (err == nil || isPaused) {
		r.AddMark(fork.InexactUnordered)
	}
	return value, err
}

func (r *rules) mergeByTime(sides []version) (causal.Value, error) {
	all, common := fork.UnionAndIntersection(sides)
	// A reader does not search for the start of a merge that it leaves to the queue. Missing versions may not be needed.
	if r.Brief && errors.Is(r.CheckLong(all.Minus(common)), fork.ErrLong) {
		return causal.Value{}, fork.ErrLong
	}
	start, err := r.FindPrefix(all, sides, all, false)
	if err != nil {
		return causal.Value{}, err
	}
	todo := all.Minus(start.Seen)
	checked := todo // a stored prefix means that an earlier step has checked the fork
	if !start.IsStoredPrefix() {
		if checked, err = r.CheckFork(todo, start.Seen.Minus(common)); err != nil {
			return causal.Value{}, err
		}
	}
	inexact := r.Inexact
	p := r.newForkReplay(start.State(), sides)
	p.Remember(start)
	value, err := p.runInTimeOrder()
	if errors.Is(err, errUnflagged) {
		r.DiscardSince(inexact)
		return r.mergeAroundFixed(sides, start)
	}
	if _, isPaused := errors.AsType[*fork.Unfinished](err); isPaused {
		// Further steps would be in vain if a version is gone.
		err = cmp.Or(r.ScanWrites(p.Todo.Minus(checked), func(causal.Summary) {}), err)
	}
	return value, err
}

// newForkReplay begins to apply to s the writes of some sides that it lacks.
func (r *rules) newForkReplay(s State, sides []version) *replayProgress {
	r.basedOnWinner = nil
	return &replayProgress{Walk: r.NewForkWalk(s, sides), r: r}
}

// checkWrite returns the reason why a write of a fork cannot be applied in its turn.
func (p *replayProgress) checkWrite(w version) error {
	switch {
	case !w.IsInTimeOrder() && !p.takesFixed:
		return errUnflagged
	case w.Kind() == causal.KindResolution:
		return fork.ErrResolution
	}
	return nil
}

// mergeLast adds the write w, which is later than all of s, as the key's queue does. w must be among the known versions.
func (r *rules) mergeLast(s State, w version) (causal.Value, error) {
	if !w.IsInTimeOrder() || r.Resolver.IgnoresAncestor {
		return r.add(s, w)
	}
	if w.Kind() != causal.KindResolution && w.Seen.Minus(w.Label).SubsetOf(s.Seen) {
		return fork.InTurn(s, w, r.add)
	}
	return r.combineByTime(s, w)
}

// combineByTime is like combine, for the sibling or draft v.
func (r *rules) combineByTime(s State, v version) (causal.Value, error) {
	combine := func() (causal.Value, error) { return r.combine(s, v) }
	if !v.IsInTimeOrder() || r.Resolver.IgnoresAncestor || r.skipsTimeOrder {
		return combine()
	}
	return r.mergeByTimeOr([]version{{Version: &causal.Version{}, Seen: s.Seen}, v}, combine)
}

// runInTimeOrder applies the remaining writes. It may pause after each version.
func (p *replayProgress) runInTimeOrder() (causal.Value, error) {
	r := p.r
	isFork := p.Sides != nil
	count, half := uint64(0), p.Todo.Count()/2
	keepsPrefix := isFork && r.KeepsPrefix && 2*half >= fork.MinDotsForPrefix
	err := p.InTimeOrder(func(w version) error {
		apply := p.apply
		if isFork && w.Kind().IsWrite() {
			apply = p.applyInTurn
		}
		value, err := apply(p.State, w)
		if err != nil {
			return err
		}
		p.Advance(w, value)
		p.Remember(w)
		if err := p.restoreFixed(); err != nil {
			return err
		}
		count++
		isPrefix := p.fixed == nil
		if isPrefix && keepsPrefix && count == half {
			r.Prefix = new(p.Prefix())
		}
		if isPrefix && r.Pause != nil && !p.Todo.Empty() && r.Pause() {
			return &fork.Unfinished{State: p.Prefix(), IsPrefix: isFork}
		}
		return nil
	})
	if err != nil {
		return causal.Value{}, err
	}
	return p.State.Value, nil
}

// applyInTurn applies a write of a fork.
func (p *replayProgress) applyInTurn(s State, w version) (causal.Value, error) {
	if err := p.checkWrite(w); err != nil {
		return causal.Value{}, err
	}
	defer p.DropRepeatedMark(w, p.r.Inexact)
	return fork.AsNewer(s, w, p.apply)
}
