package record

import (
	"encoding/binary"

	"dynamo/node/causal"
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

// DecodeHistoryEntry verifies a stored log entry and returns the counter of its dot and the bytes
// for [causal.DecodeLogEntry], which alias value.
func DecodeHistoryEntry(key, value []byte) (counter uint64, entry []byte, err error) {
	if len(key) != HistoryKeyBytes {
		return 0, nil, ErrKey
	}
	entry, err = checked(key, value)
	return binary.BigEndian.Uint64(key[HistoryKeyBytes-8:]), entry, err
}
