package replay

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

// isNewCreation reports whether w is a creation on a key that is known to have no value. The retry of one whose value has
// been deleted since is not: it stays a write without a context, for which Put finds the first attempt.
func (p *Planner) isNewCreation(w Write) bool {
	if !w.Flags.Has(causal.Creates) || !w.KnowsAbsence {
		return false
	}
	isRetry := false
	if w.Keyed {
		_, isRetry = p.replayer.findRecentDuplicate(w.ID, p.seen, w.ForgottenMs)
	}
	return !isRetry
}

// asCreation returns w as a change from nothing that has seen all that the planner has, and the results of seenBy and
// coveredBy for it.
func (p *Planner) asCreation(w Write) (_ Write, seen, covered causal.Dots) {
	r := p.replayer
	covered = p.seen.Union(r.lapsed)
	if !w.Keyed {
		// The id was only a hash of the value, which the key may have had in an earlier life.
		w.ID = causal.Token{Seen: causal.Basis{Dots: covered}}.WriteID("", w.Value)
	}
	w.Token = NewToken(causal.TokenNothing, r.object)
	return w, p.seen, covered
}

// applyCreation returns the value of s with the creation w.
func (p *replayProgress) applyCreation(s State, w version) (causal.Value, error) {
	if w.kind() == causal.KindNoContext && !s.Value.Deleted {
		p.r.addMark(InexactNoContext)
	}
	if isRepeated, err := p.hasEqualCreation(s, w); isRepeated || err != nil {
		return s.Value, err
	}
	return p.r.mergeThreeWay(causal.Value{Deleted: true}, s, w)
}

// maxCreationEvents bounds the creations and resets that are read to tell whether a creation repeats another.
const maxCreationEvents = 32

// hasEqualCreation reports whether s has another creation with the value of w, which no reset had removed by the time of w.
func (p *replayProgress) hasEqualCreation(s State, w version) (bool, error) {
	r := p.r
	others := s.Seen.Minus(w.seen)
	if p.writes.creations.last(others, 1).Empty() {
		return false, nil
	}
	resets, err := r.resetsOutside(s.Seen, w.seen)
	if err != nil {
		return false, err
	}
	for _, reset := range resets {
		if compareTimes(reset, w) < 0 {
			others = others.Minus(reset.seen)
		}
	}
	found, err := r.versions(p.writes.creations.last(others, maxCreationEvents))
	equal := slices.DeleteFunc(found, func(v version) bool { return !v.SameContent(&w.Value) })
	if err != nil || len(equal) == 0 {
		return false, err
	}

	_, common := unionAndIntersection(append(equal, w))
	fork := s.Seen.Minus(common)
	if err := cmp.Or(p.indexAll(fork), r.indexResets(fork, p.sinceMs)); err != nil {
		return false, err
	}
	creations, removals := p.writes.creations.last(fork, maxCreationEvents), r.index.resets.last(fork, maxCreationEvents)
	if !removals.Empty() && creations.Count()+removals.Count() > maxCreationEvents {
		r.addMark(InexactNoContext) // a side has created and deleted the key again and again
		return !s.Value.Deleted, nil
	}
	events, err := r.versions(creations.Union(removals))
	return !creationsInEffect(events, w).Intersect(others).Empty(), err
}

// creationsInEffect returns the creations that are equal to w, and still in effect at its time. events are creations and
// resets. Equal creations have counted once, so a reset that has seen one of them removes them all:
//
//	a:1 = 30 ── a:2, a delete ── a:3 = 30     b:1 has added nothing to a:1, so nothing is left of it after a:2.
//	b:1 = 30                                  a:3 counts.
func creationsInEffect(events []version, w version) (inEffect causal.Dots) {
	slices.SortFunc(events, causalOrder)
	sortByTime(events)
	for _, v := range events {
		isEarlier := compareTimes(v, w) < 0 || v.Label.SubsetOf(w.seen)
		switch {
		case !v.isReset() && v.SameContent(&w.Value):
			inEffect = inEffect.Union(v.Label)
		case v.isReset() && isEarlier && !inEffect.Intersect(v.seen).Empty():
			inEffect = nil
		}
	}
	return inEffect
}
