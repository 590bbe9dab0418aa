package causal

// Ancestor is the common ancestor of two versions: the value that both writers had seen.
type Ancestor struct {
	// Value is nil if the key had no value at that point, or if the ancestor is not known.
	Value *Value
	// Known is true if Value is exact. A nil Value then means that the key had no value.
	Known bool
}

// MissingAncestor is the reason why an ancestor was missing from a merge.
type MissingAncestor uint8

// Reasons for a missing ancestor.
const (
	// MissingNone: every merge had its ancestor.
	MissingNone MissingAncestor = iota
	// MissingUntraced: a sibling was written before the keyspace had ancestors.
	MissingUntraced
	// MissingEvicted: no node has the versions or bases that the merge needs.
	MissingEvicted
	// MissingUnreachable: the missing versions may be on a node that did not answer.
	MissingUnreachable
	// MissingTooCostly: the siblings would take more than MaxMerges merges, or are too far apart.
	MissingTooCostly
	MissingReasons
)

// String is the reason's name in metrics.
func (l MissingAncestor) String() string {
	return [...]string{"none", "untraced", "forgotten", "away", "costly"}[l]
}

// MaxMerges bounds the writes from which a common ancestor is built. Beyond it, one side is replayed.
const MaxMerges = 256

// MergeFunc merges two versions. base is either their latest common ancestor or marked as unknown.
// An older ancestor is never passed in its place.
type MergeFunc func(base Ancestor, a, b Version) (Value, error)
