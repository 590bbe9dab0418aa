package store

import (
	"context"

	"dynamo/node/model/record"
)

// IsDurable reports whether the replica that a preceding read has returned is on disk. It never blocks,
// and may return false because of a write to another key.
func (s *Store) IsDurable(ref Ref) bool {
	var buf [128]byte
	key := append(record.AppendScope(append(buf[:0], record.FamilyOwn), ref.Partition, ref.Keyspace), ref.Key...)
	st := s.stripe(key)
	if !st.TryLock() {
		return false
	}
	last := st.last
	st.Unlock()
	return s.journal.IsSynced(last)
}

// AwaitDurable waits until the replica that a preceding read has returned is on disk.
func (s *Store) AwaitDurable(ctx context.Context, ref Ref) error {
	if s.IsDurable(ref) {
		return nil
	}
	return s.Flush(ctx)
}
