package frozen

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Two kinds of writes lack the flag [causal.InTimeOrder], and a replay must keep the value of their history:
//
//   - Writes from before storage format 8. Readers may have seen them merged in the order of merge.go.
//   - A redo. It makes up for wrong merges, which a replay repeats with the right resolver.
//
// That history is the fixed part of a fork. Usually all other writes are later, and the merge starts from its value.
// Otherwise it replays all writes, and after the last fixed one it adds the change from what a replay makes of the fixed
// part alone to the value that this part has:
//
//	a:1 = 10 ─┬─ a:2, 1 s: +5, wrongly merged as 13 ── a:3, 3 s: a redo, 15
//	          └─ b:1, 2 s: +1
//
// A replay of a:2 and a:3 gives 17, and with b:1 it gives 18. The change from 17 to 15 makes that 16.

// fixedPart is the history of the writes without the flag, and what a replay has to add after them.
type fixedPart struct {
	State
	replayed causal.Value
}

// mergeAroundFixed is like mergeByTime, for a fork that has writes without the flag after start, a prefix of it.
func (r *rules) mergeAroundFixed(sides []version, start version) (causal.Value, error) {
	all, _ := fork.UnionAndIntersection(sides)
	seen, err := r.fixedAmong(all.Minus(start.Seen))
	if err != nil {
		return causal.Value{}, err
	}
	if !start.Seen.SubsetOf(seen) && start.IsInTimeOrder() {
		// Both replays must begin with the same value.
		if start, err = r.FindPrefix(seen, nil, all, false); err != nil {
			return causal.Value{}, err
		}
		if seen, err = r.fixedAmong(all.Minus(start.Seen)); err != nil {
			return causal.Value{}, err
		}
	}
	fixed, err := r.fixedState(seen.Union(start.Seen), sides)
	if err != nil {
		return causal.Value{}, err
	}
	_, isOvertaken, err := r.FirstWriteBeforeState(fixed, all.Minus(fixed.Seen))
	if err != nil {
		return causal.Value{}, err
	}
	if !isOvertaken {
		return r.newForkReplay(fixed, sides).runInTimeOrder()
	}

	alone := r.newForkReplay(start.State(), []version{{Version: &causal.Version{}, Seen: fixed.Seen}})
	alone.takesFixed = true
	inexact, restore := r.Inexact, r.WithoutPause()
	replayed, err := alone.runInTimeOrder()
	restore()
	if err != nil {
		return causal.Value{}, err
	}
	r.DiscardSince(inexact)
	p := r.newForkReplay(start.State(), sides)
	p.takesFixed, p.fixed = true, &fixedPart{fixed, replayed}
	return p.runInTimeOrder()
}

// fixedAmong returns the history of those versions among dots that lack the flag.
func (r *rules) fixedAmong(dots causal.Dots) (causal.Dots, error) {
	if err := r.CheckLong(dots); err != nil {
		return nil, err
	}
	var unflagged []causal.Dot
	err := r.ScanVersions(dots, func(s causal.Summary) {
		if !s.Flags.Has(causal.InTimeOrder) {
			unflagged = append(unflagged, s.Dot)
		}
	})
	if err != nil {
		return nil, err
	}
	last, err := r.LastVersions(causal.DotsOf(unflagged...))
	seen, _ := fork.UnionAndIntersection(last)
	return seen, err
}

// fixedState returns the value that the order of merge.go gives a history, with the time of its latest version.
func (r *rules) fixedState(seen causal.Dots, sides []version) (State, error) {
	heads, err := r.LastVersions(seen)
	if err != nil {
		return State{}, err
	}
	if slices.ContainsFunc(heads, fork.IsMarker) {
		return State{}, fork.ErrValueExpired
	}
	s := State{Value: causal.Value{Deleted: true}}
	if !slicesx.All(heads, func(v version) bool { return v.Deleted }) {
		defer r.WithoutPause()() // an intermediate value is no prefix
		inexact := r.Inexact
		s, err = r.mergeLargestFirst(slices.Clone(heads))
		if fork.IsLasting(r.Inexact) && fork.HaveMet(sides, seen) {
			r.Inexact = inexact
		}
	}
	s.Seen = seen
	s.Value.TimeMs = slices.MaxFunc(heads, fork.CompareTimes).TimeMs
	return s, err
}

// restoreFixed adds the change that gives the fixed part its value, once the replay has all of that part.
func (p *replayProgress) restoreFixed() (err error) {
	f := p.fixed
	if f == nil || !f.Seen.SubsetOf(p.State.Seen) {
		return nil
	}
	p.fixed = nil
	change := version{Version: &causal.Version{Value: f.Value, Label: f.Label}, Seen: f.Seen}
	switch {
	case f.replayed.SameContent(&f.Value):
	case f.replayed.SameContent(&p.State.Value):
		p.State.Value = f.Value
	default:
		p.State.Value, err = fork.AsNewer(p.State, change, func(s State, v version) (causal.Value, error) {
			return p.r.MergeThreeWay(f.replayed, s, v)
		})
	}
	return err
}
