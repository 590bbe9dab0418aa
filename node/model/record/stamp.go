package record

import (
	"cmp"
	"encoding/binary"
)

// Stamp orders the changes of one disk, for watches. The zero Stamp precedes all others.
type Stamp struct {
	// Epoch grows at every start of the node, so a crash never causes a stamp to be reused.
	Epoch   uint64
	Counter uint64
}

// After reports whether s is later than other.
func (s Stamp) After(other Stamp) bool {
	return cmp.Or(cmp.Compare(s.Epoch, other.Epoch), cmp.Compare(s.Counter, other.Counter)) > 0
}

// A stamp is a prefix of an index entry.
//
//	stamped := u8 version=3  uvarint epoch  uvarint counter  entry
const entryStamped = 3

// StampEntry returns an encoded index entry with the stamp s. A zero stamp is not stored.
func StampEntry(entry []byte, s Stamp) []byte {
	if s == (Stamp{}) {
		return entry
	}
	b := append(make([]byte, 0, 1+2*binary.MaxVarintLen64+len(entry)), entryStamped)
	return append(binary.AppendUvarint(binary.AppendUvarint(b, s.Epoch), s.Counter), entry...)
}

// DecodeEntry decodes an index entry, with or without a stamp. It accepts any input.
func DecodeEntry(b []byte) (Entry, error) {
	if len(b) == 0 || b[0] != entryStamped {
		return decodeUnstamped(b)
	}
	epoch, n := binary.Uvarint(b[1:])
	if n <= 0 {
		return Entry{}, ErrEntry
	}
	counter, m := binary.Uvarint(b[1+n:])
	if m <= 0 {
		return Entry{}, ErrEntry
	}
	e, err := decodeUnstamped(b[1+n+m:])
	e.Stamp = Stamp{epoch, counter}
	return e, err
}
