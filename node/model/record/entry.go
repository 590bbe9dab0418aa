package record

import (
	"encoding/binary"
	"errors"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
)

// TreeID names the hash tree of the replicas of one keyspace in one partition. Keyspaces have trees of
// their own because they may have different replicas.
type TreeID struct {
	Partition ring.Partition
	Keyspace  uint64
}

// Tree returns the ID of the hash tree that covers the record.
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
	// Stamp identifies the last change for watches. It is zero if the change predates the first watch
	// on this disk.
	Stamp Stamp
	// Changed is when this disk last changed the object, by the node's clock.
	Changed   time.Time
	Flags     EntryFlags
	Deadlines causal.Deadlines
}

// Position returns the leaf of the hash tree that contains the key.
func (e Entry) Position() merkle.Position { return merkle.PositionOf(e.Key) }

// Versions of the index entry encoding. Version 2 is used only for objects with expiry deadlines, so
// releases before 0.3, which have no expiry, never have to read it.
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

// decodeUnstamped is the inverse of AppendEntry. It is safe on arbitrary input.
func decodeUnstamped(b []byte) (Entry, error) {
	const head = 2 + len(causal.Hash{})
	if len(b) <= head || (b[0] != entryV1 && b[0] != entryV2) {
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
	var f EntryFlags
	if !o.HasValue() {
		f = EntryDeleted
	}
	if o.NeedsMerge() {
		f |= EntrySiblings
	}
	if len(o.Context) > ActorPruneThreshold {
		f |= EntryCrowded
	}
	switch {
	case len(o.Versions) > 1 && o.HasMarker():
		f |= EntryPast
	case len(o.Versions) != 1:
	case o.HasPast():
		f |= EntryPast
	case o.Versions[0].History != nil:
		f |= EntryTraced
	}
	return f
}

// The flags of an entry.
const (
	// EntryDeleted means that the object has only tombstones, and no merge can give it a value.
	EntryDeleted EntryFlags = 1 << iota
	// EntrySiblings means that the object has more than one version.
	EntrySiblings
	// EntryCrowded means that the context has more than [ActorPruneThreshold] actors.
	EntryCrowded
	// EntryPast means that the object has leftovers for garbage collection: either it has a single
	// version and still keeps superseded ones in Object.Past, or some of its siblings are expiry
	// markers.
	EntryPast
	// EntryTraced means that the object's only version has a History, the ancestry used by exact
	// merges. Release 0.1 cannot read such a version.
	EntryTraced
	// EntryLost means that the replica is the placeholder [Lost].
	EntryLost
)

// The index has one entry for each replica, in the order of the leaves, so that a leaf's keys are found
// without reading the others':
//
//	entry := u8 version  u8 flags  16 bytes hash of the object  uvarint changed, in ms since 1970
//	         [uvarint next deadline  uvarint last deadline, in version 2]
//
// A branch is stored as a blob of its digest. Empty branches are not stored.
