package frozen

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A side can have a write that sets an attribute, and yet show the attribute of an earlier write that has won over
// it. If another side has overwritten that one, it must not win again:
//
//	a:1 ─┬─ a:2 = no deadline ─┬─ b:1 = 20 min
//	     └─ a:3 = 80 min ──────┴─ a:4 = a checkpoint of a:2 and a:3, no deadline
//
// Every order of the three writes ends with a deadline. So in the merge of a:4 and b:1, a:3 stands for its side.

// withoutOverwritten replaces each side that would win with an overwritten attribute by its own latest setters. A
// side is only removed if the other sides stand for all of its setters.
func (r *rules) withoutOverwritten(sides []version, same sameFunc, sets setsFunc) []version {
	if slicesx.All(sides, func(v version) bool { return same(v.Value, sides[0].Value) }) {
		return sides // the usual case
	}
	merged := causal.Value{}.WithAttributesOf(fork.VersionsOf(sides)...)
	for i, v := range sides {
		isOwn := v.HasChange() && v.Kind().IsWrite() && sets(v.Summary(), &v.Value)
		if v.Deleted || isOwn || !same(v.Value, merged) {
			continue
		}
		others := slices.Concat(sides[:i], sides[i+1:])
		for _, w := range others {
			if w.Deleted || same(w.Value, merged) {
				continue
			}
			if setters, ok := r.settersBehind(v, w, others, same, sets); ok {
				// Another side may have the same attribute. Each step removes a side that is not a setter.
				return r.withoutOverwritten(slices.Concat(sides[:i], setters, sides[i+1:]), same, sets)
			}
		}
	}
	return sides
}

// settersBehind returns the latest setters that only v has, if none of them has given v its attribute, and w has a
// setter too. It reports false if that is not known. others are all sides except v, and include w.
func (r *rules) settersBehind(v, w version, others []version, same sameFunc, sets setsFunc) (setters []version, ok bool) {
	settersOfW := make(map[causal.WriteID]bool)
	errW := r.scanOwnWrites(w, v, func(s causal.Summary) {
		if sets(s, &v.Value) {
			settersOfW[s.ID] = true
		}
	})
	if errW != nil || len(settersOfW) == 0 {
		return nil, false
	}
	var dots []causal.Dot
	err := r.scanOwnWrites(v, w, func(s causal.Summary) {
		if sets(s, &v.Value) && !settersOfW[s.ID] { // two attempts of one write cancel out
			dots = append(dots, s.Dot)
		}
	})
	if err != nil || len(dots) == 0 || len(dots) > fork.MaxOutdatedDots {
		return nil, false
	}
	all, err := r.Versions(causal.DotsOf(dots...))
	if err != nil {
		return nil, false
	}
	overwritten := overwrittenBy(all)
	latest := slicesx.Without(all, func(s version) bool { return s.Label.SubsetOf(overwritten) })
	// A write has no say of its own if any of its attempts is overwritten, or if another side stands for one. But two
	// retried operations can each overwrite the other's first attempt, and one of them must count. So a write can only
	// lose its say to one that has no overwritten attempt.
	hasOverwrittenAttempt := func(s version) bool { return r.HasAttemptsOf(overwritten, v.Seen, s.Label) }
	settled := overwrittenBy(slicesx.Without(latest, hasOverwrittenAttempt))
	for _, other := range others {
		switch {
		case other.Version == w.Version: // its own writes are compared above, and it may be a draft that no log has
			settled = settled.Union(w.Seen.Intersect(v.Seen))
		case !other.Deleted && other.Kind() != causal.KindDetached:
			settled = settled.Union(other.Seen)
		}
	}
	setters = slicesx.Without(latest, func(s version) bool {
		return s.Label.SubsetOf(settled) || r.HasAttemptsOf(settled, v.Seen, s.Label)
	})
	return setters, !slices.ContainsFunc(setters, func(s version) bool { return s.Deleted || same(s.Value, v.Value) })
}

// overwrittenBy returns the versions that the clients of some setters have seen.
func overwrittenBy(setters []version) (dots causal.Dots) {
	for _, s := range setters {
		if s.Kind() != causal.KindDetached { // its client has not seen all of its history
			dots = dots.Union(s.Seen.Minus(s.Label))
		}
	}
	return dots
}
