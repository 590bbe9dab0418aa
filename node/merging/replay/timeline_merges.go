package replay

import (
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// StoredMerge is a merged value that the history has kept, as a checkpoint or as the base of a write.
type StoredMerge struct {
	Result causal.Value
	// Sides are the versions that were merged, oldest first.
	Sides []causal.Version
}

// storedMerge returns the merge that v has stored, or nil if there is none or one of its sides is missing or erased.
// It calls no resolver, so it shows what clients got, even if another version is active by now.
func (t *Timeline) storedMerge(v version, nowMs uint64) *StoredMerge {
	result, isStored := v.Base()
	if v.Kind() == causal.KindCheckpoint {
		result, isStored = v.Value, true
	}
	// The context of a detached write names changes that its base lacks.
	if !isStored || v.Kind() == causal.KindDetached {
		return nil
	}
	before := v.Seen.Minus(v.Label)
	hasOneParent := slices.ContainsFunc(t.parents(v), func(p version) bool {
		return p.Kind() != causal.KindDetached && before.SubsetOf(p.Seen)
	})
	if hasOneParent {
		return nil
	}
	heads, detached, err := t.replayer(nil, t.r.Resolver).headsOf(before)
	sides := slices.Concat(heads, detached)
	if err != nil || len(sides) < 2 {
		return nil
	}
	slices.SortStableFunc(sides, fork.CompareTimes)
	merge := &StoredMerge{Result: result}
	for _, side := range sides {
		if side.Expired || t.isErased(side, nowMs) {
			return nil
		}
		merge.Sides = append(merge.Sides, *side.Version)
	}
	return merge
}
