package frozen

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A replay applies the writes of one side of a fork to the value of the other side, in causal order:
//
//	this side     10 → 13              state = 13
//	other side    10 → 11 → 15         +1 gives 14, and +4 gives 18
//
// Writes with the flag [causal.InTimeOrder] are applied in that order; see timeorder.go.

// replay applies to s each write of the history seen that s lacks, by dot and by id. It needs no
// common version and has no limit. An actor's versions never depend on its later ones, so each page
// of earliest dots has a version whose history is complete.
func (r *rules) replay(s State, seen causal.Dots) (causal.Value, error) {
	p := &replayProgress{Walk: r.NewWalk(s, seen), r: r}
	if err := r.CheckLong(p.Todo); err != nil {
		return causal.Value{}, err
	}
	added := len(r.Added) // versions that are fetched from here on may be released
	size := uint64(1)
	for !p.Todo.Empty() {
		page, err := r.Versions(fork.Earliest(p.Todo, size))
		if err == nil && slicesx.All(page, version.IsInTimeOrder) {
			return p.runInTimeOrder()
		}
		if err == nil {
			err = p.applyPage(page)
		}
		if err != nil {
			return causal.Value{}, err
		}
		if fork.ValueBytes(page) < fork.SmallPageBytes {
			size = min(2*size, fork.MaxPageVersions)
		} else {
			size = max(size/2, 1)
		}
		r.ReleaseIfMany(added, fork.MaxHeldVersions)
	}
	return p.State.Value, nil
}

// replayProgress is the state of one replay.
type replayProgress struct {
	fork.Walk
	r *rules
	// takesFixed admits writes that lack the flag. fixed, if not nil, has yet to get its value; see formats.go.
	takesFixed bool
	fixed      *fixedPart
}

// applyPage applies those versions of a page that depend on no later page. It may pause after each of them.
func (p *replayProgress) applyPage(page []version) error {
	slices.SortFunc(page, fork.CausalOrder)
	p.r.FetchParents(page)
	before := p.Todo
	for _, w := range page {
		if !w.Seen.Minus(w.Label).Intersect(p.Todo).Empty() {
			continue // its writer had seen a version that is still to do
		}
		value, err := p.apply(p.State, w)
		if err != nil {
			return err
		}
		p.Advance(w, value)
		if p.r.Pause != nil && !p.Todo.Empty() && p.r.Pause() {
			return &fork.Unfinished{State: p.State}
		}
	}
	if p.Todo.Equal(before) { // no progress, so a version that they depend on is missing
		return fork.ErrMissing
	}
	return nil
}

// apply is like Replayer.apply, but searches each dot only once for copies.
func (p *replayProgress) apply(s State, w version) (causal.Value, error) {
	r := p.r
	switch {
	case w.History == nil || w.Collapsed():
		return causal.Value{}, fork.ErrNoBase
	case !w.Kind().IsWrite():
		return s.Value, nil
	}
	attempts, err := p.AttemptsOf(w, s.Seen)
	if err != nil {
		return causal.Value{}, err
	}
	if isCopy := !attempts.Empty(); isCopy && w.Kind() != causal.KindNoContext {
		return p.applyRepeated(s, w, attempts)
	}
	if w.Expired { // on a replica that had missed its successor
		value, err := r.RecoverValue(w.Seen)
		if err != nil {
			return causal.Value{}, err
		}
		w.Version = new(*w.Version)
		w.Value = value
	}
	if w.Summary().Creates() {
		return p.ApplyCreation(s, w, 0)
	}
	if w.Kind() == causal.KindNoContext {
		return r.ApplyBlind(s, w)
	}
	base, err := p.Base(w)
	if err != nil {
		return causal.Value{}, err
	}
	// Sides that differ only by retries have no conflict, and must not depend on the resolver.
	if p.Retries > 0 && !w.IsReset() && !w.Change().Flags.Has(causal.SawMark) && base.SameContent(&s.Value) {
		return w.Value, nil
	}
	return r.applyChange(base, s, w)
}
