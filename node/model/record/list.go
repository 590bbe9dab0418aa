package record

import "encoding/binary"

// List is a sorted set of the keys of a keyspace. Replicas and index entries are grouped by
// partition, so without lists, every page of a listing would have to search all partitions.
//
//	listed := 'l'  u64 keyspace  u8 list  key      without a value
//
// A key is on a list exactly if its index entry says so.
type List uint8

// Values of [List]. They are stored on disk, so a number must never be reused.
const (
	// ListLive has the keys with a value.
	ListLive List = iota + 1
	// ListSiblings has the keys with several versions.
	ListSiblings
	// ListLost has the keys of which no intact copy is left. They are also on ListLive.
	ListLost
)

// Lists returns all lists.
func Lists() [3]List { return [...]List{ListLive, ListSiblings, ListLost} }

// InList reports whether a key with these flags is on a list.
func (f EntryFlags) InList(l List) bool {
	switch l {
	case ListLive:
		return f&EntryDeleted == 0
	case ListLost:
		return f&EntryLost != 0
	}
	return f&EntrySiblings != 0
}

// ListsScope is the prefix of all lists of a keyspace.
func ListsScope(keyspace uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{FamilyList}, keyspace)
}

// ListScope is the prefix of the keys on a list.
func ListScope(keyspace uint64, l List) []byte { return append(ListsScope(keyspace), byte(l)) }

// ListKey returns the database key of a list entry.
func ListKey(keyspace uint64, l List, key []byte) []byte {
	b := make([]byte, 0, 1+8+1+len(key))
	b = binary.BigEndian.AppendUint64(append(b, FamilyList), keyspace)
	return append(append(b, byte(l)), key...)
}
