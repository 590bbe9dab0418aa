package replay

import (
	"errors"
	"slices"

	"dynamo/node/model/causal"
)

// A write takes effect as the change from its base, the value that its client held. The base is found in
// one of three ways, the cheapest first:
//
//  1. It is stored with the write, as when the client had read a merge.
//  2. It is the value of the one version that the client had read.
//  3. It is rebuilt, by merging the versions that the client had read. Deferred writes need this, because
//     their coordinator could not reach those versions.

// rebuiltBase is the cached result of rebuildBase.
type rebuiltBase struct {
	value causal.Value
	err   error
}

// base returns the value that the client of a write held. Unless the write stores it, that is the
// value of its history, which may be a merge that the write's coordinator could not compute.
func (r *Replayer) base(w version) (causal.Value, error) {
	if base, ok := w.Base(); ok {
		return base, nil
	}
	if w.collapsed() || (w.kind() != causal.KindWrite && w.kind() != causal.KindResolution) {
		return causal.Value{}, errNoBase
	}
	before := w.seen.Minus(w.Label)
	if parent := r.largestWithin(before); before.SubsetOf(parent.Seen) {
		return parent.Value, nil
	}
	b, ok := r.rebuilt[w.Dot()]
	if !ok {
		b = r.rebuildBase(before)
		if r.rebuilt == nil {
			r.rebuilt = make(map[causal.Dot]rebuiltBase)
		}
		if !w.Dot().Actor.IsZero() { // the dots of drafts are reused
			r.rebuilt[w.Dot()] = b
		}
	}
	return b.value, b.err
}

func (r *Replayer) rebuildBase(before causal.Dots) rebuiltBase {
	value, err := r.valueOf(before)
	if errors.Is(err, ErrHistory) && !errors.Is(err, errNoBase) {
		err = noBaseError{err}
	}
	return rebuiltBase{value, err}
}

// noBaseError is errNoBase with the message of its cause.
type noBaseError struct{ error }

func (e noBaseError) Unwrap() []error { return []error{errNoBase, e.error} }

// fetchParents loads the likely bases of writes with one request, instead of one for each write.
func (r *Replayer) fetchParents(writes []version) {
	var parents causal.Dots
	for _, w := range writes {
		if w.kind() == causal.KindWrite && w.Deferred() {
			parents = parents.Union(latest(w.seen.Minus(w.Label), 1))
		}
	}
	r.fetch(parents)
}

// valueOf returns the value of a history whose heads are not known.
func (r *Replayer) valueOf(seen causal.Dots) (causal.Value, error) {
	heads, err := r.headDots(seen)
	if err != nil {
		return causal.Value{}, err
	}
	return r.valueOfHeads(heads, seen)
}

// headDots returns the dots of versions that together have seen a history.
func (h *history) headDots(seen causal.Dots) (causal.Dots, error) {
	start := h.largestWithin(seen)
	heads := latest(start.label, 1)
	for rest := seen.Minus(start.Seen); !rest.Empty(); {
		found, err := h.versions(latest(rest, 1))
		if err != nil {
			return nil, err
		}
		head := slices.MinFunc(found, largestFirst)
		heads = heads.Union(head.Label.Intersect(rest))
		rest = rest.Minus(head.seen)
	}
	return heads, nil
}

// valueOfHeads merges the versions with these dots, and the collapsed versions that have replaced
// them and lie within the set seen. A version that another one has seen adds nothing.
func (r *Replayer) valueOfHeads(dots, seen causal.Dots) (causal.Value, error) {
	heads, err := r.versions(dots)
	if err != nil || slices.ContainsFunc(heads, func(v version) bool { return !v.Label.SubsetOf(seen) }) {
		return causal.Value{}, errMissing
	}
	for v := range r.known() {
		if v.collapsed() && dots.Contains(v.Dot()) && v.Label.SubsetOf(seen) {
			heads = append(heads, v)
		}
	}
	if slices.ContainsFunc(heads, isMarker) {
		return r.recoverValue(seen)
	}
	// An earlier value is of no use as a checkpoint, so this merge must not pause.
	defer r.withoutPause()()
	s, err := r.merge(heads)
	return s.Value, err
}
