package replay

import (
	"errors"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// errPurged refuses a write that could bring purged data back. No option keeps or defers such a write.
var errPurged = errors.New("the key was purged after this context was issued")

// precedesPurge reports whether a client has read the key before it was purged. seen and covered are as
// in Planner.Put.
func (r *Replayer) precedesPurge(seen, covered causal.Dots) bool {
	if seen.Intersect(r.Lapsed).Empty() {
		return false
	}
	r.DecodePast(r.Lapsed)
	// Later writes move the markers to the log. With deferred siblings, the lapsed dots include those from
	// the other side of a partition, and a search for them would delay every deferred write.
	if len(r.Heads) > 0 && r.Deferred.Empty() {
		r.Fetch(fork.Latest(r.Lapsed, 1))
	}
	erasedBeforeRead := covered.Minus(seen)
	_, found := r.Find(func(v version) bool { return v.Purged() && !v.Label.SubsetOf(erasedBeforeRead) })
	return found
}
