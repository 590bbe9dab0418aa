package frozen

import (
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// In time order, a write counts at its first attempt, and a later one adds only its dot. This file has the exceptions, and
// the marks for writes that only look like attempts of each other.

// applyRepeated returns the value of s with w, of which s has the other attempts.
func (p *replayProgress) applyRepeated(s State, w version, attempts causal.Dots) (causal.Value, error) {
	r := p.r
	if p.Sides == nil {
		return r.applyRetry(s, w)
	}
	p.SkipRetry(w, attempts)
	hadMajority := func(dots causal.Range) bool { return !dots.Actor.InMinority() }
	if w.Dot().Actor.InMinority() || slices.ContainsFunc(attempts, hadMajority) {
		return r.applyRetry(s, w)
	}
	return p.replaceMinorityAttempt(s, w, attempts)
}

// replaceMinorityAttempt replaces the change that an operation has made without a majority by that of its attempt w, if
// they differ; see minority.go.
func (p *replayProgress) replaceMinorityAttempt(s State, w version, attempts causal.Dots) (causal.Value, error) {
	r := p.r
	found, err := r.Versions(attempts)
	if err != nil {
		return causal.Value{}, err
	}
	first := slices.MinFunc(found, fork.CompareTimes)
	if first.Expired {
		return causal.Value{}, fork.ErrValueExpired
	}
	input, err := r.Base(first)
	if err != nil {
		return causal.Value{}, err
	}
	if r.sameChange(input, first.Value, w) {
		return s.Value, nil
	}
	if !input.SameContent(&first.Value) {
		if s.Value, err = r.undo(s.Value, first.Dot()); err != nil {
			return causal.Value{}, err
		}
	}
	base, err := p.Base(w)
	if err != nil {
		return causal.Value{}, err
	}
	return r.applyChange(base, s, w)
}
