package record

import (
	"errors"
	"slices"
)

// Placeholders are stored instead of a replica that was in a damaged table. They are shorter than a
// checksum, so every release treats them as corrupt records, never as absent keys.
const (
	// Damaged marks a replica that has yet to be restored from other nodes. Reads and writes fail
	// with ErrDamaged.
	Damaged = "\x00d"
	// Lost marks a key that has no intact copy on any node. Reads fail with ErrLost, and a write
	// replaces it. Anti-entropy copies it to owners that have no record of the key.
	Lost = "\x00l"
)

// The errors of decoding a placeholder.
var (
	ErrDamaged = errors.New("the record was in a damaged table and has not been restored yet")
	ErrLost    = errors.New("all copies of the value are lost; write the key again")
)

// ErrMayBeLost is the error for a key without a record, after its only replica has lost keys that it cannot name. It
// matches ErrLost.
var ErrMayBeLost error = mayBeLostError{}

type mayBeLostError struct{}

func (mayBeLostError) Error() string {
	return `damaged tables have lost keys whose names are unknown; to go on without them, run "dynamo cluster accept-loss"`
}

func (mayBeLostError) Is(target error) bool { return target == ErrLost }

// IsPlaceholder reports whether a stored value is Damaged or Lost.
func IsPlaceholder(value []byte) bool { return string(value) == Damaged || string(value) == Lost }

// shortValueError returns the error for a value that has no room for a checksum.
func shortValueError(value []byte) error {
	switch string(value) {
	case Damaged:
		return ErrDamaged
	case Lost:
		return ErrLost
	}
	return ErrShort
}

// MetaKeys returns the key of a metadata entry and the key of its copy. Both hold the same bytes,
// with the checksum of the first key.
func MetaKeys(name string) [2][]byte {
	return [2][]byte{append([]byte{FamilyMeta}, name...), append([]byte{FamilyMetaCopy}, name...)}
}

// TableLimit returns the key before which a table that starts at key must end, or nil. No table holds
// both a replica and its index entry, or both copies of the metadata, so the loss of one table leaves
// the other. The version log has its own tables, so that it can be discarded without reading them.
func TableLimit(key []byte) []byte {
	for _, family := range [...]byte{FamilyMetaCopy, FamilyHistory, FamilyHistory + 1} {
		if len(key) == 0 || key[0] < family {
			return []byte{family}
		}
	}
	return nil
}

// IndexedKey returns the database key of the replica that an index key refers to.
func IndexedKey(indexKey []byte) (key []byte, ok bool) {
	const scopeEnd, leafBytes = 1 + ScopeBytes, 2
	if len(indexKey) < scopeEnd+leafBytes || indexKey[0] != FamilyIndex {
		return nil, false
	}
	return slices.Concat([]byte{FamilyOwn}, indexKey[1:scopeEnd], indexKey[scopeEnd+leafBytes:]), true
}
