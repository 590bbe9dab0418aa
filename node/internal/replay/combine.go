package replay

import (
	"cmp"
	"errors"

	"dynamo/node/causal"
)

// branch describes the writes that only one side of a fork has.
type branch struct {
	// writes holds their dots, or enough of them to show that there are too many to replay.
	writes                             []causal.Dot
	count, blind, resolutions, deletes int
}

func (b *branch) add(s causal.Summary) {
	b.count++
	b.writes = appendForReplay(b.writes, s.Dot)
	if s.Deleted {
		b.deletes++
	}
	switch s.Kind {
	case causal.KindNoContext:
		b.blind++
	case causal.KindResolution:
		b.resolutions++
	}
}

func appendForReplay(writes []causal.Dot, d causal.Dot) []causal.Dot {
	if len(writes) > causal.MaxMerges {
		return writes
	}
	return append(writes, d)
}

// combine merges two sides that may each have many writes, with one three-way merge. Its ancestor
// has exactly the writes that both sides have, by dot or by id:
//
//	a: 9 → Ed's +1 → 2,010     The largest common version is 9. Ed's write and its retry have
//	b: 9 → Ed's +1 → 2,010     one id, so the ancestor is 10, and the result 4,010.
func (r *Replayer) combine(a State, b version) (causal.Value, error) {
	var onlyA, onlyB branch
	var shared []causal.Dot
	idsOfB, sharedIDs := make(map[causal.WriteID]bool), make(map[causal.WriteID]bool)
	err := r.scanWrites(b.seen.Minus(a.Seen), func(s causal.Summary) {
		onlyB.add(s)
		idsOfB[s.ID] = s.ID != causal.WriteID{}
	})
	if err != nil || onlyB.count == 0 {
		return a.Value, err
	}
	err = r.scanWrites(a.Seen.Minus(b.seen), func(s causal.Summary) {
		if onlyA.add(s); idsOfB[s.ID] {
			shared, sharedIDs[s.ID] = appendForReplay(shared, s.Dot), true
		}
	})
	switch {
	case err != nil || onlyA.count == 0:
		return b.Value, err
	case onlyA.resolutions > 0 && onlyB.resolutions > 0:
		return causal.Value{}, errResolutions
	case onlyA.blind == onlyA.count && onlyB.blind == onlyB.count:
		return r.mergeTwoWay(a, b)
	case onlyA.deletes > 0 && onlyB.deletes > 0:
		if value, ok, err := r.combineDeleted(a, b, shared); (ok || err != nil) && !errors.Is(err, errDependent) {
			return value, err
		}
	}

	start, sharedByDot, err := r.common(a, b)
	shared = append(shared, sharedByDot...)

	// Replaying b's own writes is cheaper if there are few, and needs no common version. It also
	// keeps a write without a context from being added up as if it were a change.
	if onlyB.count <= len(shared) || err != nil || onlyB.blind > 0 {
		if value, err := r.replay(a, onlyB.writes, b.seen); !errors.Is(err, ErrHistory) {
			return value, err
		}
	}
	if err != nil {
		return causal.Value{}, err
	}
	calls := r.calls
	value, err := r.mergeFrom(start, shared, a, b)
	if errors.Is(err, errDependent) {
		r.calls = calls
		return r.combineInSteps(a, b, sharedIDs)
	}
	return value, err
}

// common returns the largest version that a and b have both seen, and their other common writes.
func (r *Replayer) common(a State, b version) (start State, writes []causal.Dot, err error) {
	both := a.Seen.Intersect(b.seen)
	start = r.largestWithin(both)
	err = r.scanWrites(both.Minus(start.Seen), func(s causal.Summary) { writes = appendForReplay(writes, s.Dot) })
	return start, writes, err
}

// mergeFrom merges a and b three ways. It builds their ancestor by replaying the shared writes on
// start.
func (r *Replayer) mergeFrom(start State, shared []causal.Dot, a State, b version) (causal.Value, error) {
	ancestor, err := r.replay(start, shared, a.Seen.Intersect(b.seen))
	if err != nil {
		return causal.Value{}, err
	}
	return r.mergeThreeWay(ancestor, a, b)
}

// combineInSteps is used by combine when the shared writes cannot be replayed into a common
// ancestor. An operation that both sides ran may depend on what each did before:
//
//	a: 0 → add 3 → take 2 → …     Nothing can be taken from 0, and with 0 as the ancestor the
//	b: 0 → add 4 → take 2 → …     retry would count twice.
//
// So b is merged up to its first copy of a write of a, then from there up to the next, and so on.
func (r *Replayer) combineInSteps(a State, b version, sharedIDs map[causal.WriteID]bool) (causal.Value, error) {
	var dots []causal.Dot
	scanErr := r.scanWrites(b.seen.Minus(a.Seen), func(s causal.Summary) {
		if sharedIDs[s.ID] {
			dots = appendForReplay(dots, s.Dot)
		}
	})
	copies, err := r.inCausalOrder(dots)
	if err = cmp.Or(scanErr, err); err != nil {
		return causal.Value{}, err
	}
	for _, w := range copies {
		if before := w.seen.Minus(w.Label); !before.SubsetOf(a.Seen) {
			base, ok := w.Base()
			if !ok || w.kind() == causal.KindDetached {
				return causal.Value{}, errNoBase
			}
			if a.Value, err = r.mergeStep(a, version{&causal.Version{Value: base}, before}); err != nil {
				return causal.Value{}, err
			}
		}
		a.Seen = a.Seen.Union(w.seen)
	}
	return r.mergeStep(a, b)
}

// mergeStep merges two sides whose shared writes all have the same dots.
func (r *Replayer) mergeStep(a State, b version) (causal.Value, error) {
	start, shared, err := r.common(a, b)
	if err != nil {
		return causal.Value{}, err
	}
	return r.mergeFrom(start, shared, a, b)
}
