package fork

import (
	"cmp"
	"slices"

	"dynamo/node/model/causal"
)

// In the time order, each write follows those that its client had seen, and those that its actor has stored before it.
// Apart from that, the earlier time comes first. The queue keeps this order by giving no write an earlier time than the
// value into which it is merged.

// timeOrder orders the versions of different actors that have not seen each other. A version that is no write changes
// nothing, and comes first so that it holds up none of its actor's writes. A draft is stored after all other versions.
func timeOrder(a, b Version) int {
	rank := func(v Version) int {
		switch {
		case !v.Kind().IsWrite():
			return 0
		case v.IsDraft():
			return 2
		}
		return 1
	}
	// A delete does not remove an unseen write of the same millisecond, which may be the later one.
	rankInTie := func(v Version) int {
		if v.Clears() {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.TimeMs, b.TimeMs), cmp.Compare(rankInTie(a), rankInTie(b)), a.Label.Compare(b.Label))
}

// IsDraft reports whether v is planned, and has no dot yet.
func (v Version) IsDraft() bool { return v.Dot().Actor.IsZero() }

// LargestFirst orders versions by descending size of history, with unknown histories last.
func LargestFirst(a, b Version) int {
	return cmp.Or(cmp.Compare(b.size(), a.size()), CompareTimes(a, b))
}

// CausalOrder puts each version after those that its writer had seen.
func CausalOrder(a, b Version) int {
	return cmp.Or(cmp.Compare(a.size(), b.size()), CompareTimes(a, b))
}

// CompareTimes orders versions by their times, and then by their labels.
func CompareTimes(a, b Version) int {
	return cmp.Or(cmp.Compare(a.TimeMs, b.TimeMs), a.Label.Compare(b.Label))
}

func (v Version) size() uint64 {
	if v.History == nil {
		return 0
	}
	return v.Seen.Count()
}

// SortByTime reorders writes by timestamp. The input must be in causal order. Even with skewed
// clocks, each write stays after the writes that it had seen.
func SortByTime(writes []Version) {
	times := make(map[*causal.Version]uint64, len(writes))
	for i, w := range writes {
		for _, earlier := range writes[:i+1] {
			if earlier.Label.SubsetOf(w.Seen) {
				times[w.Version] = max(times[w.Version], earlier.TimeMs)
			}
		}
	}
	slices.SortStableFunc(writes, func(a, b Version) int { return cmp.Compare(times[a.Version], times[b.Version]) })
}

// IsInTimeOrder reports whether v has storage format 8 or later, and is no redo.
func (v Version) IsInTimeOrder() bool { return v.Change().Flags.Has(causal.InTimeOrder) }

// InTurn is like asNewer if w has the flag for time order, and otherwise only calls merge.
func InTurn(s State, w Version, merge func(State, Version) (causal.Value, error)) (causal.Value, error) {
	if !w.IsInTimeOrder() {
		return merge(s, w)
	}
	return AsNewer(s, w, merge)
}

// AsNewer calls merge so that the resolver takes w for the newer side, even if the clocks say otherwise.
func AsNewer(s State, w Version, merge func(State, Version) (causal.Value, error)) (causal.Value, error) {
	ms := ResultTimeMs(w.TimeMs, s.Value.TimeMs)
	s.Value.TimeMs = min(s.Value.TimeMs, max(w.TimeMs, 1)-1)
	value, err := merge(s, w)
	value.TimeMs = ms // the resolver may have selected s as it is
	return value, err
}

// IsRequest reports whether v has the flag [causal.AsRequest].
func (v Version) IsRequest() bool { return v.Change().Flags.Has(causal.AsRequest) }

// maxClockSkewMs is how far the time of a value may be ahead of an operation without counting as wrong.
const maxClockSkewMs = 60_000

// ResultTimeMs returns the time of an operation's result. It is not earlier than that of its input, whose
// coordinator may have a slightly faster clock. But a time from clocks that were far ahead is not passed
// on: all later operations would carry it, and would be missing from the key's value at any earlier time.
func ResultTimeMs(operationMs, inputMs uint64) uint64 {
	if inputMs > operationMs+maxClockSkewMs {
		return operationMs
	}
	return max(operationMs, inputMs)
}

// DivergedDots returns the dots that some of the versions have seen, and others have not.
func DivergedDots(versions []Version) causal.Dots {
	some, all := UnionAndIntersection(versions)
	return some.Minus(all)
}

// UnionAndIntersection returns the dots that some of the versions have seen, and those that all have.
func UnionAndIntersection(versions []Version) (some, all causal.Dots) {
	for i, v := range versions {
		some = some.Union(v.Seen)
		all = all.Intersect(v.Seen)
		if i == 0 {
			all = v.Seen
		}
	}
	return some, all
}
