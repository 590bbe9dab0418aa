package fork

import (
	"slices"

	"dynamo/node/model/causal"
)

// Merges leave out expiry markers; see [causal.Object.ExpiresInReplay] for the siblings that get none.
// A dot is called lapsed if only expired siblings had seen it:
// the object's context covers them, but its value does not contain their changes. A write
// supersedes lapsed dots without taking them into its history, so a value still has exactly the
// writes of its history:
//
//	a:1 = 5    expires
//	a:2 = 1    written after a 404, with the history {a:2}
//	b:1 = 2    likewise on another node, with the history {b:1}
//
// The two have nothing in common and add up to 3. With a:1 as their ancestor they would give -2.
//
// This package reads no clock. Callers apply [causal.Object.Expire] first.

// All returns the dots that the object has seen, including those of expired versions.
func (h *History) All() causal.Dots { return h.Seen.Union(h.Lapsed) }

// HasMarkerIn reports whether a known version in seen is an expiry marker.
func (h *History) HasMarkerIn(seen causal.Dots) bool {
	_, found := h.Find(func(v Version) bool { return v.Expired && v.Label.SubsetOf(seen) })
	return found
}

// RecoverValue returns the value that the key had at the history seen, after expiry has erased it.
// It looks for a later write that stored this value as its base.
func (h *History) RecoverValue(seen causal.Dots) (causal.Value, error) {
	isSuccessor := func(v Version) bool { return v.Kind() == causal.KindFromBase && v.Seen.Minus(v.Label).Equal(seen) }
	h.DecodePast(h.Source.EncodedDots())
	if _, found := h.Find(isSuccessor); !found {
		next := slices.Clone(h.Seen.Minus(seen))
		for i := range next {
			next[i].To = next[i].From
		}
		h.Fetch(next)
	}
	successor, found := h.Find(isSuccessor)
	if !found {
		return causal.Value{}, ErrValueExpired
	}
	base, ok := successor.Base()
	if !ok {
		return causal.Value{}, ErrNoBase
	}
	return base, nil
}

// IsMarker reports whether v is an expiry marker.
func IsMarker(v Version) bool { return v.Expired }
