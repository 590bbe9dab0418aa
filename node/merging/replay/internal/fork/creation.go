package fork

import (
	"cmp"
	"slices"

	"dynamo/node/model/causal"
)

// Some keyspaces refuse a put without a context if the key has a value. Such a put is a creation: a change from nothing.
// Each side of a network partition can accept one, and both count:
//
//	a:1 = {tea}     The merge is {tea, mug}. If b:1 were {tea} too, the merge would be {tea}, so that
//	b:1 = {mug}     seeding a key twice doubles nothing.
//
// A coordinator that reaches only fallbacks cannot know whether the key has a value. Its creation remains a write without
// a context, and a merge in which it meets a value is marked.

// isCreation reports whether a write may have created its key. Before storage format 8, creations had no flag.
func isCreation(s causal.Summary) bool {
	return s.Creates() || (s.Kind == causal.KindNoContext && !s.Flags.Has(causal.InTimeOrder))
}

// ApplyCreation returns the value of s with the creation w. It does not repeat one from before clearedMs.
func (p *Walk) ApplyCreation(s State, w Version, clearedMs uint64) (causal.Value, error) {
	if w.Kind() == causal.KindNoContext && !s.Value.Deleted {
		p.Merger.AddMark(InexactNoContext)
	}
	if isRepeated, err := p.hasEqualCreation(s, w, clearedMs); isRepeated || err != nil {
		return s.Value, err
	}
	return p.Merger.MergeThreeWay(causal.Value{Deleted: true}, s, w)
}

// MaxCreationEvents bounds the creations and resets that are read to tell whether a creation repeats another.
const MaxCreationEvents = 32

// hasEqualCreation reports whether s has another creation with the value of w, which no reset had removed by the time of w.
func (p *Walk) hasEqualCreation(s State, w Version, clearedMs uint64) (bool, error) {
	r := p.Merger
	others := s.Seen.Minus(w.Seen)
	if p.writes.creations.last(others, 1).Empty() {
		return false, nil
	}
	resets, err := r.ResetsOutside(s.Seen, w.Seen)
	if err != nil {
		return false, err
	}
	for _, reset := range resets {
		if CompareTimes(reset, w) < 0 {
			others = others.Minus(reset.Seen)
		}
	}
	found, err := r.Versions(p.writes.creations.last(others, MaxCreationEvents))
	equal := slices.DeleteFunc(found, func(v Version) bool { return !v.SameContent(&w.Value) || v.TimeMs < clearedMs })
	if err != nil || len(equal) == 0 {
		return false, err
	}

	_, common := UnionAndIntersection(append(equal, w))
	fork := s.Seen.Minus(common)
	if err := cmp.Or(p.indexAll(fork), r.indexResets(fork, p.SinceMs)); err != nil {
		return false, err
	}
	creations, removals := p.writes.creations.last(fork, MaxCreationEvents), r.index.resets.last(fork, MaxCreationEvents)
	if !removals.Empty() && creations.Count()+removals.Count() > MaxCreationEvents {
		r.AddMark(InexactNoContext) // a side has created and deleted the key again and again
		return !s.Value.Deleted, nil
	}
	events, err := r.Versions(creations.Union(removals))
	return !creationsInEffect(events, w).Intersect(others).Empty(), err
}

// creationsInEffect returns the creations that are equal to w, and still in effect at its time. events are creations and
// resets. Equal creations have counted once, so a reset that has seen one of them removes them all:
//
//	a:1 = 30 ── a:2, a delete ── a:3 = 30     b:1 has added nothing to a:1, so nothing is left of it after a:2.
//	b:1 = 30                                  a:3 counts.
func creationsInEffect(events []Version, w Version) (inEffect causal.Dots) {
	slices.SortFunc(events, CausalOrder)
	SortByTime(events)
	for _, v := range events {
		isEarlier := CompareTimes(v, w) < 0 || v.Label.SubsetOf(w.Seen)
		switch {
		case !v.IsReset() && v.SameContent(&w.Value):
			inEffect = inEffect.Union(v.Label)
		case v.IsReset() && isEarlier && !inEffect.Intersect(v.Seen).Empty():
			inEffect = nil
		}
	}
	return inEffect
}
