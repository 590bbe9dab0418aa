package replay

import (
	"slices"

	"dynamo/internal/slicesx"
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
func (r *Replayer) mergeAroundFixed(sides []version, start version) (causal.Value, error) {
	all, _ := unionAndIntersection(sides)
	seen, err := r.fixedAmong(all.Minus(start.seen))
	if err != nil {
		return causal.Value{}, err
	}
	if !start.seen.SubsetOf(seen) && start.isInTimeOrder() {
		// Both replays must begin with the same value.
		if start, err = r.findPrefixWithin(seen, nil, all); err != nil {
			return causal.Value{}, err
		}
		if seen, err = r.fixedAmong(all.Minus(start.seen)); err != nil {
			return causal.Value{}, err
		}
	}
	fixed, err := r.fixedState(seen.Union(start.seen), sides)
	if err != nil {
		return causal.Value{}, err
	}
	_, isOvertaken, err := r.firstWriteBeforeState(fixed, all.Minus(fixed.Seen))
	if err != nil {
		return causal.Value{}, err
	}
	if !isOvertaken {
		return r.newForkReplay(fixed, sides).runInTimeOrder()
	}

	alone := r.newForkReplay(start.state(), []version{{&causal.Version{}, fixed.Seen}})
	alone.takesFixed = true
	inexact, restore := r.Inexact, r.withoutPause()
	replayed, err := alone.runInTimeOrder()
	restore()
	if err != nil {
		return causal.Value{}, err
	}
	r.discardSince(inexact)
	p := r.newForkReplay(start.state(), sides)
	p.takesFixed, p.fixed = true, &fixedPart{fixed, replayed}
	return p.runInTimeOrder()
}

// fixedAmong returns the history of those versions among dots that lack the flag.
func (h *history) fixedAmong(dots causal.Dots) (causal.Dots, error) {
	if err := h.checkLong(dots); err != nil {
		return nil, err
	}
	var unflagged []causal.Dot
	err := h.scanVersions(dots, func(s causal.Summary) {
		if !s.Flags.Has(causal.InTimeOrder) {
			unflagged = append(unflagged, s.Dot)
		}
	})
	if err != nil {
		return nil, err
	}
	last, err := h.lastVersions(causal.DotsOf(unflagged...))
	seen, _ := unionAndIntersection(last)
	return seen, err
}

// fixedState returns the value that the order of merge.go gives a history, with the time of its latest version.
func (r *Replayer) fixedState(seen causal.Dots, sides []version) (State, error) {
	heads, err := r.lastVersions(seen)
	if err != nil {
		return State{}, err
	}
	if slices.ContainsFunc(heads, isMarker) {
		return State{}, errValueExpired
	}
	s := State{Value: causal.Value{Deleted: true}}
	if !slicesx.All(heads, func(v version) bool { return v.Deleted }) {
		defer r.withoutPause()() // an intermediate value is no prefix
		inexact := r.Inexact
		s, err = r.mergeLargestFirst(slices.Clone(heads))
		if IsLasting(r.Inexact) && haveMet(sides, seen) {
			r.Inexact = inexact
		}
	}
	s.Seen = seen
	s.Value.TimeMs = slices.MaxFunc(heads, compareTimes).TimeMs
	return s, err
}

// restoreFixed adds the change that gives the fixed part its value, once the replay has all of that part.
func (p *replayProgress) restoreFixed() (err error) {
	f := p.fixed
	if f == nil || !f.Seen.SubsetOf(p.state.Seen) {
		return nil
	}
	p.fixed = nil
	change := version{&causal.Version{Value: f.Value, Label: f.label}, f.Seen}
	switch {
	case f.replayed.SameContent(&f.Value):
	case f.replayed.SameContent(&p.state.Value):
		p.state.Value = f.Value
	default:
		p.state.Value, err = asNewer(p.state, change, func(s State, v version) (causal.Value, error) {
			return p.r.mergeThreeWay(f.replayed, s, v)
		})
	}
	return err
}
