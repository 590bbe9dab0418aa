package replay

import (
	"slices"

	"dynamo/node/model/causal"
)

// A replay applies the writes of one side of a fork to the value of the other side, in causal order:
//
//	this side     10 → 13              state = 13
//	other side    10 → 11 → 15         +1 gives 14, and +4 gives 18
//
// Invariant: after each write, the state has exactly the writes of its dots, and with each write all that
// it had seen. A write whose id the state already has is a retry, and adds only its dot. So the replay can
// stop after any write, and continue from a stored checkpoint; see step.go.

// A replay reads versions in pages. The first page has one version of each actor. Pages then grow up
// to maxPageVersions of each actor, as long as their values total less than smallPageBytes.
const (
	maxPageVersions = 64
	smallPageBytes  = 4 << 20
)

// unfinished is the error of a replay that was paused. Its state has whole writes and all that they
// had seen, so it can be stored as a checkpoint from which the next merge continues.
type unfinished struct{ State }

func (*unfinished) Error() string { return ErrLong.Error() }

// replay applies to s each write of the history seen that s lacks, by dot and by id. It needs no
// common version and has no limit. An actor's versions never depend on its later ones, so each page
// of earliest dots has a version whose history is complete.
func (r *Replayer) replay(s State, seen causal.Dots) (causal.Value, error) {
	p := replayProgress{r: r, state: s, todo: seen.Minus(s.Seen), dotsOf: make(map[causal.WriteID]causal.Dots)}
	p.sinceMs = r.startOf(p.todo)
	if err := r.checkLong(p.todo); err != nil {
		return causal.Value{}, err
	}
	added := len(r.added) // versions that are fetched from here on may be released
	size := uint64(1)
	for !p.todo.Empty() {
		page, err := r.versions(earliest(p.todo, size))
		if err == nil {
			err = p.applyPage(page)
		}
		if err != nil {
			return causal.Value{}, err
		}
		if valueBytes(page) < smallPageBytes {
			size = min(2*size, maxPageVersions)
		} else {
			size = max(size/2, 1)
		}
		if held := r.added[added:]; len(held) > 4*maxPageVersions || valueBytes(held) > 4*smallPageBytes {
			r.release(added)
			clear(r.rebuilt)
		}
	}
	return p.state.Value, nil
}

func valueBytes(versions []version) (n int) {
	for _, v := range versions {
		n += len(v.Bytes)
	}
	return n
}

// replayProgress is the state of one replay.
type replayProgress struct {
	r     *Replayer
	state State
	todo  causal.Dots
	// dotsOf has the dots of each write id among indexed.
	dotsOf  map[causal.WriteID]causal.Dots
	indexed causal.Dots
	// sinceMs returns the time of the first write to replay.
	sinceMs func() uint64
}

// applyPage applies those versions of a page that depend on no later page. It may pause after each of them.
func (p *replayProgress) applyPage(page []version) error {
	slices.SortFunc(page, causalOrder)
	p.r.fetchParents(page)
	before := p.todo
	for _, w := range page {
		if !w.seen.Minus(w.Label).Intersect(p.todo).Empty() {
			continue // its writer had seen a version that is still to do
		}
		value, err := p.apply(w)
		if err != nil {
			return err
		}
		// Only the change of w has been applied, not those that its writer had seen.
		p.state = State{value, p.state.Seen.Union(w.Label), p.state.label.Union(w.Label)}
		p.todo = p.todo.Minus(w.Label)
		if p.r.pause != nil && !p.todo.Empty() && p.r.pause() {
			return &unfinished{p.state}
		}
	}
	if p.todo.Equal(before) { // no progress, so a version that they depend on is missing
		return errMissing
	}
	return nil
}

// apply is like Replayer.apply, but searches each dot only once for copies.
func (p *replayProgress) apply(w version) (causal.Value, error) {
	r, s := p.r, p.state
	switch {
	case w.History == nil || w.collapsed():
		return causal.Value{}, errNoBase
	case !w.kind().IsWrite():
		return s.Value, nil
	}
	// An earlier attempt of w can only be among the dots that its writer had not seen.
	unsearched := s.Seen.Minus(w.seen).Minus(p.indexed)
	if _, err := r.scanRecent(unsearched, p.sinceMs, p.index); err != nil {
		return causal.Value{}, err
	}
	isCopy := !p.dotsOf[w.Summary().ID].SubsetOf(w.seen)
	p.index(w.Summary())
	p.indexed = p.indexed.Union(unsearched).Union(w.Label)
	if isCopy && w.kind() != causal.KindNoContext {
		return r.applyRetry(s, w)
	}
	if w.Expired { // on a replica that had missed its successor
		value, err := r.recoverValue(w.seen)
		if err != nil {
			return causal.Value{}, err
		}
		w.Version = new(*w.Version)
		w.Value = value
	}
	if w.kind() == causal.KindNoContext {
		return r.applyBlind(s, w)
	}
	base, err := r.base(w)
	if err != nil {
		return causal.Value{}, err
	}
	return r.applyChange(base, s, w)
}

func (p *replayProgress) index(w causal.Summary) {
	p.dotsOf[w.ID] = p.dotsOf[w.ID].Union(causal.DotsOf(w.Dot))
}
