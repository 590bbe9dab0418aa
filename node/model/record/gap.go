package record

import (
	"slices"

	"dynamo/node/model/causal"
)

// A gap lists the dots that a replica has seen without receiving their versions. It is stored as a blob:
//
//	gap := dots
//

// LogLostKey returns the key that is present while the version log lacks entries that no gap lists. It
// sorts before all gaps.
func LogLostKey() []byte { return []byte{FamilyGap} }

// GapScope returns the prefix of the gaps of a tree.
func GapScope(id TreeID) []byte {
	return AppendScope([]byte{FamilyGap}, id.Partition, id.Keyspace)
}

// GapKey returns the database key of a replica's gap.
func GapKey(ref Ref) []byte { return append(GapScope(ref.Tree()), ref.Key...) }

// DecodeGapKey is the inverse of GapKey. It is safe on arbitrary input, and copies the key.
func DecodeGapKey(b []byte) (Ref, error) {
	if len(b) == 0 || b[0] != FamilyGap {
		return Ref{}, ErrKey
	}
	return DecodeRef(slices.Concat([]byte{FamilyOwn}, b[1:]))
}

// EncodeGap returns the value to store under key. dots must not be empty.
func EncodeGap(key []byte, dots causal.Dots) []byte {
	return AppendBlob(nil, key, causal.AppendDots(nil, dots))
}

// DecodeGap is the inverse of EncodeGap. It is safe on arbitrary input.
func DecodeGap(key, value []byte) (causal.Dots, error) {
	body, err := DecodeBlob(key, value)
	if err != nil {
		return nil, err
	}
	dots, rest, err := causal.DecodeDots(body)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 || dots.Empty() {
		return nil, ErrMalformed
	}
	return dots, nil
}
