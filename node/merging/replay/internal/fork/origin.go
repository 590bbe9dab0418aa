package fork

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// An argument of a merge is a value that a client has written, or one that the store has computed from such values:
//
//	a:1 = 1 ─┬─ a:2 = 0 ─┬─ a:4 = -1     a checkpoint, whose origin is a:2 and a:3
//	         └─ a:3 = 0 ─┘
//
// A resolver's validate function is meant for the first kind. So if it refuses an argument, package conflict asks for
// the origin, and judges that instead. A write holds a whole value, so the versions before it do not matter.

// maxComputedVersions bounds the checkpoints and operations through which an origin is traced.
const maxComputedVersions = 16

// Origin holds the values from which an argument of a merge stems.
type Origin struct {
	// Written are the values that clients have written.
	Written []causal.Value
	// Untraced are the values of which the history does not tell whether they were written or computed.
	Untraced []causal.Value
}

// Tracer returns the origin of an argument of one merge: 0 and 1 are the sides, and 2 is the base. It may read the
// version log, and is valid only during that merge.
type Tracer func(argument int) Origin

// Wrapped returns a resolver all of whose merges go through wrap.
func (r Resolver) Wrapped(wrap func(causal.MergeFunc) causal.MergeFunc) Resolver {
	r.Merge = wrap(r.Merge)
	if traced := r.TracedMerge; traced != nil {
		r.TracedMerge = func(t Tracer) causal.MergeFunc { return wrap(traced(t)) }
	}
	return r
}

// isComputed reports whether the store is known to have computed the value. The result of an operation is stored like
// a put, and differs only if it has a mark, which an invalid one has.
func (v Version) isComputed() bool { return !v.Kind().IsWrite() || v.Change().Mark != nil }

// isWritten reports whether the value counts as a client's. After garbage collection, a version is neither.
func (v Version) isWritten() bool { return v.HasChange() && !v.isComputed() }

func (r *Merger) tracer(base causal.Ancestor, a State, b Version) Tracer {
	return func(argument int) Origin {
		switch {
		case argument == 0:
			return r.originOf(a.Value, a.Seen)
		case argument == 2:
			return r.originOf(*base.Value, a.Seen.Intersect(b.Seen))
		case b.isWritten(): // it may be a draft, which is not in the history yet
			return Origin{Written: []causal.Value{b.Value}}
		}
		return r.originOf(b.Value, b.Seen)
	}
}

// originOf returns the origin of value, which is the value of the history seen.
func (r *Merger) originOf(value causal.Value, seen causal.Dots) (o Origin) {
	sources, isComplete := r.sourcesOf(seen)
	// Around a reset, seen only approximates the history of a base. A copy of a write must not pass as computed.
	isSame := func(v causal.Value) bool { return v.TimeMs == value.TimeMs && v.SameContent(&value) }
	_, isCopy := r.Find(func(v Version) bool { return v.isWritten() && isSame(v.Value) })
	if isCopy || slices.ContainsFunc(r.Sent, isSame) {
		return Origin{Written: []causal.Value{value}}
	}
	for _, v := range sources {
		if v.isWritten() {
			o.Written = append(o.Written, v.Value)
		} else {
			o.Untraced = append(o.Untraced, v.Value)
		}
	}
	if !isComplete || seen.Empty() {
		o.Untraced = append(o.Untraced, value)
	}
	return o
}

// sourcesOf returns the latest versions within seen that are not computed. isComplete is false if there may be more.
func (h *History) sourcesOf(seen causal.Dots) (sources []Version, isComplete bool) {
	for computed := 0; !seen.Empty() && computed < maxComputedVersions && len(sources) < causal.MaxMerges; {
		v, found := h.largestOf(Latest(seen, 1))
		if !found {
			h.Fetch(Latest(seen, maxComputedVersions))
			if v, found = h.largestOf(Latest(seen, 1)); !found {
				break
			}
		}
		seen = seen.Minus(v.Label)
		if v.isComputed() {
			computed++
			continue
		}
		seen = seen.Minus(v.Seen)
		sources = slicesx.Without(sources, func(earlier Version) bool { return earlier.Label.SubsetOf(v.Seen) })
		sources = append(sources, v)
	}
	return sources, seen.Empty()
}

// largestOf returns the version with the largest history among the known ones that have one of these dots.
func (h *History) largestOf(dots causal.Dots) (largest Version, found bool) {
	for d := range dots.All() {
		if v, ok := h.Lookup(d); ok && (!found || LargestFirst(v, largest) < 0) {
			largest, found = v, true
		}
	}
	return largest, found
}
