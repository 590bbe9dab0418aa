package store

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
)

// The live bytes of a keyspace are the keys and records of its replicas that have a value, before
// compression. Its tombstone bytes are those of the other replicas. Every write updates the totals. They are
// not stored, so after Open they lack the existing replicas until CountBytes has read them.

// replicaBytes is the size of a set of replicas, or a change of that size.
type replicaBytes struct{ live, tombstones int64 }

func (b replicaBytes) plus(c replicaBytes) replicaBytes {
	return replicaBytes{live: b.live + c.live, tombstones: b.tombstones + c.tombstones}
}

func (b replicaBytes) minus(c replicaBytes) replicaBytes {
	return replicaBytes{live: b.live - c.live, tombstones: b.tombstones - c.tombstones}
}

// keyspaceUsage is the sum of the sizes of a keyspace's trees.
type keyspaceUsage struct {
	liveBytes, tombstoneBytes atomic.Int64
	// uncountedTrees is the number of trees whose size is uncounted.
	uncountedTrees atomic.Int64
}

func (u *keyspaceUsage) add(growth replicaBytes) {
	u.liveBytes.Add(growth.live)
	u.tombstoneBytes.Add(growth.tombstones)
}

// treeSize is the size of the replicas of one tree. The zero value describes an empty tree.
type treeSize struct {
	bytes replicaBytes
	// uncounted means that bytes is off by an unknown amount. The difference between two readings of one
	// epoch is still right.
	uncounted bool
	epoch     uint64
}

// resetSize replaces the size of a tree. The caller holds t.mu, unless the store is being opened.
func (t *tree) resetSize(bytes replicaBytes, counted bool) {
	old := t.mu.size
	t.mu.size = treeSize{bytes: bytes, uncounted: !counted, epoch: old.epoch + 1}
	t.usage.add(bytes.minus(old.bytes))
	switch {
	case old.uncounted && counted:
		t.usage.uncountedTrees.Add(-1)
	case !old.uncounted && !counted:
		t.usage.uncountedTrees.Add(1)
	}
}

// countSize updates the size of a tree for c. The caller holds t.mu.
func (t *tree) countSize(c *change) {
	if c.damaged {
		t.resetSize(t.mu.size.bytes, false) // the size of the old record is unknown
		return
	}
	growth := sizeOfReplica(c.key, c.to.size(), c.to.flags).minus(sizeOfReplica(c.key, c.from.size(), c.from.flags))
	if growth != (replicaBytes{}) {
		t.mu.size.bytes = t.mu.size.bytes.plus(growth)
		t.usage.add(growth)
	}
}

// sizeOfReplica returns what a replica adds to the totals. recordBytes is 0 if there is no replica.
func sizeOfReplica(key []byte, recordBytes int, flags record.EntryFlags) replicaBytes {
	size := int64(len(key) + recordBytes)
	switch {
	case recordBytes == 0:
		return replicaBytes{}
	case flags&EntryDeleted != 0:
		return replicaBytes{tombstones: size}
	default:
		return replicaBytes{live: size}
	}
}

// LiveBytes returns the live bytes of a keyspace in constant time. If counted is false, the result lacks
// replicas that CountBytes has yet to read.
func (s *Store) LiveBytes(keyspace uint64) (bytes int64, counted bool) {
	usage := s.trees.usageOf(keyspace)
	if usage == nil {
		return 0, true
	}
	// resetSize updates the two fields in the opposite order, so a counted result is complete.
	counted = usage.uncountedTrees.Load() == 0
	return max(usage.liveBytes.Load(), 0), counted
}

// TombstoneBytes returns the size of a keyspace's tombstones, with the deleted values that they keep as
// ancestors. It takes constant time, and lacks the same replicas as LiveBytes.
func (s *Store) TombstoneBytes(keyspace uint64) int64 {
	usage := s.trees.usageOf(keyspace)
	if usage == nil {
		return 0
	}
	return max(usage.tombstoneBytes.Load(), 0)
}

// MaxHistoryBytes returns Options.HistoryBytes, or its default for this disk.
func (s *Store) MaxHistoryBytes() int64 { return s.history.maxBytes }

// KeyspaceBytes is the data that this disk stores for a keyspace, not counting tombstones and hints.
type KeyspaceBytes struct {
	// Live is the size of the replicas that have a value. If Estimated is set, it is the size of the
	// keyspace's tables instead, because nothing has called CountBytes since Open.
	Live      int64
	Estimated bool
	// History is the size of the keyspace's version log.
	History int64
}

// KeyspaceBytes returns the stored bytes of a keyspace, for metrics. It reads no records.
func (s *Store) KeyspaceBytes(keyspace uint64) KeyspaceBytes {
	live, counted := s.LiveBytes(keyspace)
	b := KeyspaceBytes{Live: live, Estimated: !counted, History: s.history.queue(keyspace).bytes()}
	if counted || s.enter() != nil {
		return b
	}
	defer s.exit()
	b.Live = 0
	for _, t := range s.trees.ofKeyspace(keyspace) {
		if size, err := s.db.EstimateDiskUsage(t.replicaRange()); err == nil {
			b.Live += int64(size)
		}
	}
	return b
}

// CountBytes reads the replicas of a keyspace that LiveBytes lacks. Writes continue meanwhile. After a
// read error, it still counts the other partitions.
func (s *Store) CountBytes(ctx context.Context, keyspace uint64) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	var errs []error
	for _, t := range s.trees.ofKeyspace(keyspace) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		errs = append(errs, s.countTreeBytes(ctx, t))
	}
	return errors.Join(errs...)
}

// countTreeBytes sums up the replicas in a snapshot, and adds the changes since that snapshot.
func (s *Store) countTreeBytes(ctx context.Context, t *tree) error {
	t.mu.Lock()
	uncounted := t.mu.size.uncounted
	t.mu.Unlock()
	if !uncounted {
		return nil
	}
	snap, before, err := s.snapshotTree(t)
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }() // never fails

	lower, upper := t.replicaRange()
	it, err := snap.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return s.readError(Ref{}, "replicas", err)
	}
	var bytes replicaBytes
	for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
		// A corrupt record counts as empty. Its repair makes the tree uncounted again.
		raw := it.Value()
		if r, err := record.Decode(it.Key(), raw); err == nil {
			bytes = bytes.plus(sizeOfReplica(it.Key(), len(raw), record.FlagsOf(r.Object)))
		}
	}
	if err := it.Close(); err != nil {
		return s.readError(Ref{}, "replicas", err)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.mu.size; now.epoch == before.size.epoch {
		t.resetSize(bytes.plus(now.bytes).minus(before.size.bytes), true)
	}
	return nil
}

// replicaRange returns the bounds of the database keys of a tree's replicas.
func (t *tree) replicaRange() (lower, upper []byte) {
	lower = record.AppendScope([]byte{record.FamilyOwn}, t.id.Partition, t.id.Keyspace)
	return lower, record.Successor(lower)
}

// usageOf returns nil for a keyspace without trees.
func (t *trees) usageOf(keyspace uint64) *keyspaceUsage {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.usage[keyspace]
}
