package record

import (
	"encoding/binary"
	"errors"
	"time"

	"dynamo/node/causal"
	"dynamo/node/merkle"
	"dynamo/node/ring"
)

// TreeID names the hash tree of the replicas of one keyspace in one partition. Keyspaces have trees of
// their own because they may have different replicas.
type TreeID struct {
	Partition ring.Partition
	Keyspace  uint64
}

// Tree is the tree that a copy belongs to.
func (r Ref) Tree() TreeID { return TreeID{r.Partition, r.Keyspace} }

// EntryFlags summarize an object for listings and garbage collection.
type EntryFlags uint8

// ActorPruneThreshold is the number of actors above which garbage collection tries to prune a context.
// Each costs about 20 bytes in every replica and message.
const ActorPruneThreshold = 8

// Entry is the index entry of a replica.
type Entry struct {
	Key  []byte
	Hash causal.Hash
	// Stamp is that of the last change, or zero if the disk had never been watched by then.
	Stamp Stamp
	// Changed is when this disk last changed the object, by the node's clock.
	Changed   time.Time
	Flags     EntryFlags
	Deadlines causal.Deadlines
}

// Position is the leaf that the key is under.
func (e Entry) Position() merkle.Position { return merkle.PositionOf(e.Key) }

// Only objects with deadlines have entries of version 2, so releases before 0.3 never meet one.
const entryV1, entryV2 = 1, 2

// MaxEntryBytes is the maximum size of an encoded index entry.
const MaxEntryBytes = 2 + len(causal.Hash{}) + 3*binary.MaxVarintLen64

// AppendEntry appends an index entry.
func AppendEntry(dst []byte, h causal.Hash, changed time.Time, f EntryFlags, d causal.Deadlines) []byte {
	start := len(dst)
	dst = append(dst, entryV1, byte(f))
	dst = append(dst, h[:]...)
	dst = binary.AppendUvarint(dst, uint64(max(changed.UnixMilli(), 0)))
	if d == (causal.Deadlines{}) {
		return dst
	}
	dst[start] = entryV2
	return binary.AppendUvarint(binary.AppendUvarint(dst, d.NextMs), d.LastMs)
}

var ErrEntry = errors.New("malformed index entry")

// decodeUnstamped is the inverse of AppendEntry, for any bytes.
func decodeUnstamped(b []byte) (Entry, error) {
	const head = 2 + len(causal.Hash{})
	if len(b) <= head || b[0] != entryV1 && b[0] != entryV2 {
		return Entry{}, ErrEntry
	}
	rest, valid := b[head:], true
	next := func() uint64 {
		v, n := binary.Uvarint(rest)
		rest, valid = rest[max(n, 0):], valid && n > 0
		return v
	}
	ms := next()
	e := Entry{Flags: EntryFlags(b[1]), Hash: causal.Hash(b[2:head]), Changed: time.UnixMilli(int64(ms))}
	if b[0] == entryV2 {
		e.Deadlines = causal.Deadlines{NextMs: next(), LastMs: next()}
	}
	if !valid || len(rest) > 0 || ms > 1<<52 {
		return Entry{}, ErrEntry
	}
	return e, nil
}

// FlagsOf returns the flags of the entry of an object.
func FlagsOf(o causal.Object) EntryFlags {
	f := EntryDeleted
	for _, v := range o.Versions {
		if !v.Deleted {
			f = 0
		}
	}
	if len(o.Versions) > 1 {
		f |= EntrySiblings
	}
	if len(o.Context) > ActorPruneThreshold {
		f |= EntryCrowded
	}
	switch {
	case len(o.Versions) > 1 && o.HasMarker():
		f |= EntryPast
	case len(o.Versions) != 1:
	case len(o.Past) > 0:
		f |= EntryPast
	case o.Versions[0].History != nil:
		f |= EntryTraced
	}
	return f
}

// The flags of an entry.
const (
	// EntryDeleted: nothing but tombstones is left.
	EntryDeleted EntryFlags = 1 << iota
	// EntrySiblings: there are several versions.
	EntrySiblings
	// EntryCrowded: the context has more than [ActorPruneThreshold] actors.
	EntryCrowded
	// EntryPast: a lone version has a past, or there are expiry markers among the siblings.
	EntryPast
	// EntryTraced: the object has a single version with a history, which release 0.1 cannot read.
	EntryTraced
	// EntryLost: the replica is the placeholder [Lost].
	EntryLost
)

// The index has one entry for each replica, in the order of the leaves, so that a leaf's keys are found
// without reading the others':
//
//	entry := u8 version  u8 flags  16 bytes hash of the object  uvarint changed, in ms since 1970
//	         [uvarint next deadline  uvarint last deadline, in version 2]
//
// A branch is stored as a blob of its digest. Empty branches are not stored.
