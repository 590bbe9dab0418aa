package store

import (
	"slices"

	"dynamo/internal/logrepeat"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// A placeholder takes the place of a replica that was in a damaged table. Without it, the key would read as
// absent, or as an older value from another table, and that answer would count toward a quorum.
//
//   - record.Damaged makes reads fail until repair.CorruptionRepairer has restored the replica from other nodes.
//   - record.Lost replaces it if no node has an intact copy. Reads still fail, but a write may replace it.

// describePlaceholder returns the encodedRecord for record.Damaged or record.Lost. A placeholder is
// indexed like a live value, so that listings and anti-entropy see its key. All lost replicas of a
// key have the same hash.
func describePlaceholder(raw []byte) encodedRecord {
	r := encodedRecord{raw: raw, hash: causal.HashOf(raw)}
	if string(raw) == record.Lost {
		r.flags = record.EntryLost
	}
	return r
}

// MarkLost records that no node has an intact copy of a corrupt replica, so that a write may replace
// it. It reports whether it changed the replica. It does not wait for a sync.
func (s *Store) MarkLost(ref Ref) (bool, error) {
	return s.overwrite(ref, func(c *change) (bool, error) {
		c.to = describePlaceholder([]byte(record.Lost))
		return !c.badBlock && string(c.from.raw) != record.Lost && isCorrupt(c.key, c.from.raw), nil
	})
}

// AddLost stores another node's record.Lost, unless the key has a record here. It does not wait for
// a sync.
func (s *Store) AddLost(ref Ref) error {
	added, err := s.overwrite(ref, func(c *change) (bool, error) {
		c.to = describePlaceholder([]byte(record.Lost))
		return c.from.raw == nil, nil
	})
	if added {
		logrepeat.Always(s.log).Error("all copies of a key are lost", "record", ref.String())
	}
	return err
}

// indexPlaceholder gives a placeholder an index entry if it has none, as in a rebuilt index.
func (s *Store) indexPlaceholder(ref Ref) error {
	_, err := s.overwrite(ref, func(c *change) (bool, error) {
		hash, err := s.indexedHash(ref)
		c.to = describePlaceholder(c.from.raw)
		return record.IsPlaceholder(c.from.raw) && hash == causal.Hash{}, err
	})
	return err
}

// CountLost returns the number of keys of a keyspace that are marked as lost.
func (s *Store) CountLost(keyspace uint64) (n int, err error) {
	// The status asks this every few seconds for every keyspace, so the usual answer must not read the disk.
	mayHaveLost := slices.ContainsFunc(s.trees.ofKeyspace(keyspace), func(t *tree) bool {
		counts, known := s.KeyCounts(t.id)
		return !known || counts.Lost != 0
	})
	if !mayHaveLost {
		return 0, nil
	}
	err = s.Keys(keyspace, record.ListLost, nil, nil, func([]byte) bool {
		n++
		return true
	})
	return n, err
}
