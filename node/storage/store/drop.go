package store

import (
	"context"
	"fmt"
	"slices"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// DropKeyspaces durably removes the replicas, hints and version logs of some keyspaces. Its cost
// does not depend on the number of replicas, and it writes nothing if there are none. A concurrent
// write may survive, so call it again later.
func (s *Store) DropKeyspaces(ids []uint64) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	if len(ids) == 0 {
		return nil
	}
	dropped := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		dropped[id] = true
	}
	if err := s.dropHints(func(keyspace uint64) bool { return dropped[keyspace] }); err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.history.drop(id); err != nil {
			return err
		}
	}
	if err := s.dropTrees(func(keyspace uint64) bool { return dropped[keyspace] }); err != nil {
		return err
	}
	return s.sync(context.Background())
}

// HasCopies reports whether the store may hold copies of a keyspace's keys, not counting hints.
func (s *Store) HasCopies(keyspace uint64) bool {
	return slices.ContainsFunc(s.trees.ofKeyspace(keyspace), func(t *tree) bool {
		root, sound := s.TreeRoot(t.id)
		return !sound || !root.IsZero()
	})
}

// dropTrees removes the replicas of keyspaces with their index, lists and digests, and frees their trees.
func (s *Store) dropTrees(match func(keyspace uint64) bool) error {
	ids := slices.DeleteFunc(s.Trees(), func(id TreeID) bool { return !match(id.Keyspace) })
	if len(ids) == 0 {
		return nil
	}
	b := s.db.NewBatch()
	listed := make(map[uint64]bool)
	for _, id := range ids {
		if !listed[id.Keyspace] {
			listed[id.Keyspace] = true
			lower := record.ListsScope(id.Keyspace)
			if err := b.DeleteRange(lower, record.Successor(lower), nil); err != nil {
				return fmt.Errorf("store: dropping the lists of keyspace %016x: %w", id.Keyspace, err)
			}
		}
		t := s.trees.lock(id)
		defer t.mu.Unlock()
		if err := s.writeBackLocked(t); err != nil {
			return err
		}
		for _, family := range []byte{record.FamilyOwn, record.FamilyIndex, record.FamilyTree} {
			lower := record.AppendScope([]byte{family}, id.Partition, id.Keyspace)
			if err := b.DeleteRange(lower, record.Successor(lower), nil); err != nil {
				return fmt.Errorf("store: dropping keyspace %016x: %w", id.Keyspace, err)
			}
		}
	}
	if err := s.commit(b); err != nil {
		return err
	}
	s.cache.Clear()
	for _, id := range ids {
		t := s.trees.get(id)
		// Readers may still have t, and must find it empty.
		s.summaries.clear(t)
		t.mu.Tree = merkle.Tree{}
		t.mu.sound = true
		t.mu.counter.reset(KeyCounts{}, true)
		t.resetSize(replicaBytes{}, true)
		t.publish()
		s.expiry.removeTree(id)
		s.stamps.removeTree(id)
		s.trees.remove(t) // last, because a write may then add the tree again
	}
	s.space.reclaim(ids)
	return nil
}
