package undo

import (
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// concurrentEntries reports for each entry of a listing whether it lacks a write that is stamped at or before its time.
// If Ann changes 10 to 12, and a moment later Bob changes 10 to 13, then the key has 15 at the time of his write.
func concurrentEntries(l replay.Listing, o causal.Object) []bool {
	var earlier causal.Dots
	if l.Truncated {
		earlier = unlistedDots(l, o)
	}
	concurrent := make([]bool, len(l.Entries))
	next := len(l.Entries) - 1 // the oldest entry that is not yet in earlier
	for i, e := range slices.Backward(l.Entries) {
		for ; next >= 0 && l.Entries[next].TimeMs <= e.TimeMs; next-- {
			if other := &l.Entries[next]; !other.Erased && other.Change().Kind.IsWrite() {
				earlier = earlier.Union(other.Label)
			}
		}
		if !e.Erased && e.History != nil {
			concurrent[i] = e.Change().Kind == causal.KindDetached || !earlier.SubsetOf(e.History.Seen.All())
		}
	}
	return concurrent
}

// unlistedDots returns the dots of the versions that the limit of a listing has left out.
func unlistedDots(l replay.Listing, o causal.Object) causal.Dots {
	known, listed := o.Live(), causal.Dots(nil)
	for _, e := range l.Entries {
		listed = listed.Union(e.Label)
		if e.History != nil {
			known = known.Union(e.History.Seen.All())
		}
	}
	return known.Minus(listed)
}
