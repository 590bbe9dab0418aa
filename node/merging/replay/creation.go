package replay

import (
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

// hasEqualCreation reports whether s has another creation with the value of w, which no reset had removed by the time of w.
func (p *replayProgress) hasEqualCreation(s State, w version) (bool, error) {
	others := p.creations.Minus(w.seen)
	if others.Empty() {
		return false, nil
	}
	resets, err := p.r.resetsOutside(s.Seen, w.seen)
	if err != nil {
		return false, err
	}
	for _, reset := range resets {
		if compareTimes(reset, w) < 0 {
			others = others.Minus(reset.seen)
		}
	}
	found, err := p.r.versions(lastOfEachActor(others, maxPageVersions))
	return slices.ContainsFunc(found, func(v version) bool { return v.SameContent(&w.Value) }), err
}
