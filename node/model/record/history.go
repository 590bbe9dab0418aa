package record

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Each keyspace's version log has two sections: the age index and the entries.
const (
	sectionAge     = 'a'
	sectionEntries = 'e'
)

const (
	historyScopeBytes = 1 + 8
	// HistoryKeyBytes is the length of the database key of a log entry.
	HistoryKeyBytes = historyScopeBytes + 1 + len(causal.NodeID{}) + 4 + 8 + 8
)

// AppendHistoryScope appends the prefix of all keys of a keyspace's version log.
func AppendHistoryScope(dst []byte, keyspace uint64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, FamilyHistory), keyspace)
}

// AppendHistoryKey appends the database key of a log entry. Keys sort in dot order.
func AppendHistoryKey(dst []byte, keyspace uint64, d causal.Dot) []byte {
	dst = append(AppendHistoryScope(dst, keyspace), sectionEntries)
	dst = append(dst, d.Actor.Node[:]...)
	dst = binary.BigEndian.AppendUint32(dst, d.Actor.Incarnation)
	dst = binary.BigEndian.AppendUint64(dst, d.Actor.Seq)
	return binary.BigEndian.AppendUint64(dst, d.Counter)
}

// AppendHistoryEntry appends the stored form of a version: its log entry, then a checksum.
func AppendHistoryEntry(dst, key []byte, v causal.Version) []byte {
	start := len(dst)
	dst = causal.AppendLogEntry(dst, v)
	return binary.BigEndian.AppendUint32(dst, Checksum(key, dst[start:]))
}

// AppendPackedHistoryEntry is like AppendHistoryEntry, for an entry from [causal.AppendPackedEntry].
func AppendPackedHistoryEntry(dst, key, entry []byte) []byte {
	return binary.BigEndian.AppendUint32(append(dst, entry...), Checksum(key, entry))
}

// DecodeHistoryEntry verifies a stored log entry and returns the counter of its dot and the bytes
// for [causal.DecodeLogEntry] or [causal.DecodePackedEntry], which alias value.
func DecodeHistoryEntry(key, value []byte) (counter uint64, entry []byte, err error) {
	if len(key) != HistoryKeyBytes {
		return 0, nil, ErrKey
	}
	entry, err = checked(key, value)
	return binary.BigEndian.Uint64(key[HistoryKeyBytes-8:]), entry, err
}

// LogPosition counts everything that was appended to a keyspace's version log up to some point.
// The size of a log is the difference between its two ends, so no total has to be stored.
type LogPosition struct{ Bytes, Entries uint64 }

// AgeRecord lists the entries that one batch appended to a keyspace's version log. The age index
// holds these records in commit order, keyed by Start.Bytes.
//
//	age := blob of: u64 timeMs  u64 start.entries  u32 bytes  dots
type AgeRecord struct {
	Keyspace uint64
	Start    LogPosition
	// TimeMs is when the entries were logged, in milliseconds since 1970.
	TimeMs int64
	// Bytes is the size of the entries and of this record, including their keys.
	Bytes uint32
	Dots  causal.Dots
}

const (
	ageKeyBytes    = historyScopeBytes + 1 + 8
	ageHeaderBytes = 8 + 8 + 4
)

// AgeRecordBytes returns the stored size, including the key, of an age record with these dots.
func AgeRecordBytes(dots causal.Dots) int {
	var buf [64]byte
	return ageKeyBytes + 1 + ageHeaderBytes + len(causal.AppendDots(buf[:0], dots)) + ChecksumBytes
}

// End returns the position at which the next record starts.
func (a AgeRecord) End() LogPosition {
	return LogPosition{a.Start.Bytes + uint64(a.Bytes), a.Start.Entries + a.Dots.Count()}
}

// AgeKey returns the database key of the age record that starts at offset.
func AgeKey(keyspace, offset uint64) []byte {
	key := append(AppendHistoryScope(make([]byte, 0, ageKeyBytes), keyspace), sectionAge)
	return binary.BigEndian.AppendUint64(key, offset)
}

// Encode returns the record's database key and value.
func (a AgeRecord) Encode() (key, value []byte) {
	var buf [96]byte
	body := binary.BigEndian.AppendUint64(buf[:0], uint64(a.TimeMs))
	body = binary.BigEndian.AppendUint64(body, a.Start.Entries)
	body = causal.AppendDots(binary.BigEndian.AppendUint32(body, a.Bytes), a.Dots)
	key = AgeKey(a.Keyspace, a.Start.Bytes)
	return key, AppendBlob(make([]byte, 0, 1+len(body)+ChecksumBytes), key, body)
}

// DecodeAgeRecord is the inverse of [AgeRecord.Encode]. It is safe on arbitrary input.
func DecodeAgeRecord(key, value []byte) (AgeRecord, error) {
	if len(key) != ageKeyBytes || key[0] != FamilyHistory || key[historyScopeBytes] != sectionAge {
		return AgeRecord{}, ErrKey
	}
	body, err := DecodeBlob(key, value)
	if err != nil {
		return AgeRecord{}, err
	}
	if len(body) < ageHeaderBytes {
		return AgeRecord{}, ErrShort
	}
	dots, rest, err := causal.DecodeDots(body[ageHeaderBytes:])
	if err != nil {
		return AgeRecord{}, err
	}
	a := AgeRecord{
		Keyspace: binary.BigEndian.Uint64(key[1:]),
		Start:    LogPosition{binary.BigEndian.Uint64(key[historyScopeBytes+1:]), binary.BigEndian.Uint64(body[8:])},
		TimeMs:   int64(binary.BigEndian.Uint64(body)),
		Bytes:    binary.BigEndian.Uint32(body[16:]),
		Dots:     dots,
	}
	if len(rest) > 0 || dots.Empty() || dots.Exceeds(uint64(a.Bytes)/uint64(HistoryKeyBytes)) {
		return AgeRecord{}, ErrMalformed
	}
	return a, nil
}
