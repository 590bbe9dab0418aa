package fork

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

// Base returns the value that the client of a write held. Unless the write stores it, that is the
// value of its history, which may be a merge that the write's coordinator could not compute.
func (r *Merger) Base(w Version) (causal.Value, error) {
	if base, ok := w.Base(); ok {
		return base, nil
	}
	if w.Collapsed() || (w.Kind() != causal.KindWrite && w.Kind() != causal.KindResolution) {
		return causal.Value{}, ErrNoBase
	}
	before := w.Seen.Minus(w.Label)
	if parent := r.LargestWithin(before); before.SubsetOf(parent.Seen) {
		return parent.Value, nil
	}
	b, ok := r.Rebuilt[w.Dot()]
	if !ok {
		b = r.rebuildBase(before)
		if r.Rebuilt == nil {
			r.Rebuilt = make(map[causal.Dot]rebuiltBase)
		}
		if !w.Dot().Actor.IsZero() { // the dots of drafts are reused
			r.Rebuilt[w.Dot()] = b
		}
	}
	return b.value, b.err
}

func (r *Merger) rebuildBase(before causal.Dots) rebuiltBase {
	value, err := r.ValueOf(before)
	if errors.Is(err, ErrHistory) && !errors.Is(err, ErrNoBase) {
		err = noBaseError{err}
	}
	return rebuiltBase{value, err}
}

// noBaseError is errNoBase with the message of its cause.
type noBaseError struct{ error }

func (e noBaseError) Unwrap() []error { return []error{ErrNoBase, e.error} }

// FetchParents loads the likely bases of writes with one request, instead of one for each write.
func (r *Merger) FetchParents(writes []Version) {
	var parents causal.Dots
	for _, w := range writes {
		if w.Kind() == causal.KindWrite && w.Deferred() {
			parents = parents.Union(Latest(w.Seen.Minus(w.Label), 1))
		}
	}
	r.Fetch(parents)
}

// ValueOf returns the value of a history whose heads are not known.
func (r *Merger) ValueOf(seen causal.Dots) (causal.Value, error) {
	heads, err := r.headDots(seen)
	if err != nil {
		return causal.Value{}, err
	}
	return r.ValueOfHeads(heads, seen)
}

// headDots returns the dots of versions that together have seen a history.
func (h *History) headDots(seen causal.Dots) (causal.Dots, error) {
	start := h.LargestWithin(seen)
	heads := Latest(start.Label, 1)
	for rest := seen.Minus(start.Seen); !rest.Empty(); {
		found, err := h.Versions(Latest(rest, 1))
		if err != nil {
			return nil, err
		}
		head := slices.MinFunc(found, LargestFirst)
		heads = heads.Union(head.Label.Intersect(rest))
		rest = rest.Minus(head.Seen)
	}
	return heads, nil
}

// ValueOfHeads merges the versions with these dots, and the collapsed versions that have replaced
// them and lie within the set seen. A version that another one has seen adds nothing.
func (r *Merger) ValueOfHeads(dots, seen causal.Dots) (causal.Value, error) {
	heads, err := r.Versions(dots)
	if err != nil || slices.ContainsFunc(heads, func(v Version) bool { return !v.Label.SubsetOf(seen) }) {
		return causal.Value{}, ErrMissing
	}
	for v := range r.Known() {
		if v.Collapsed() && dots.Contains(v.Dot()) && v.Label.SubsetOf(seen) {
			heads = append(heads, v)
		}
	}
	if slices.ContainsFunc(heads, IsMarker) {
		return r.RecoverValue(seen)
	}
	// An earlier value is of no use as a checkpoint, so this merge must not pause.
	defer r.WithoutPause()()
	s, err := r.MergeHeads(heads)
	return s.Value, err
}
