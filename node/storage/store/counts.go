package store

import (
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// KeyCounts are the numbers of keys in a tree.
type KeyCounts struct {
	// Live keys have a value. Conflicts are the live keys with siblings.
	Live, Conflicts int64
	// Lost keys have no intact copy on any node.
	Lost int64
}

func (c *KeyCounts) add(flags record.EntryFlags, n int64) {
	if flags.InList(record.ListLost) {
		c.Lost += n
	}
	if flags.InList(record.ListLive) {
		c.Live += n
		if flags.InList(record.ListSiblings) {
			c.Conflicts += n
		}
	}
}

// keyCounter keeps the KeyCounts of a tree up to date. They are not stored, so they are unknown after
// Open until CountKeys has scanned the index.
type keyCounter struct {
	// KeyCounts is updated by every write. While known is false, its starting value is missing, so
	// only the difference between two readings is meaningful.
	KeyCounts
	known bool
	// epoch is incremented by reset. Readings from different epochs cannot be compared.
	epoch uint64
}

func (c *keyCounter) reset(counts KeyCounts, known bool) {
	*c = keyCounter{counts, known, c.epoch + 1}
}

// countChange updates the tree's key counts and size for c. The caller must hold t.mu.
func (t *tree) countChange(c *change) {
	t.countSize(c)
	if c.damaged {
		t.mu.counter.reset(KeyCounts{}, false)
		return
	}
	t.mu.counter.add(c.from.flags, -1)
	t.mu.counter.add(c.to.flags, 1)
}

// KeyCounts returns the counts of a tree in constant time, if they are known. See CountKeys.
func (s *Store) KeyCounts(id TreeID) (counts KeyCounts, known bool) {
	t := s.trees.get(id)
	if t == nil {
		return KeyCounts{}, true
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.counter.KeyCounts, t.view.counter.known
}

// CountKeys scans the index of a tree if its counts are unknown, and also fills in its summaries. Writes continue
// meanwhile. The counts stay unknown if the index is being rebuilt or repaired.
func (s *Store) CountKeys(id TreeID) error {
	_, known := s.KeyCounts(id)
	if _, sound := s.TreeRoot(id); known || !sound {
		return nil
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	t := s.trees.get(id)
	if t == nil {
		return nil // its keyspace has just been dropped
	}
	fill := s.summaries.beginFill(t)
	snap, before, err := s.snapshotTree(t)
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }() // never fails
	var counts KeyCounts
	err = s.scanIndex(snap, id, record.IndexScope(id, 0), merkle.Positions, func(e Entry) bool {
		counts.add(e.Flags, 1)
		fill.add(e)
		return true
	})
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// Add the changes that writes have made since the snapshot.
	if c := &t.mu.counter; c.epoch == before.counter.epoch && !t.mu.removed {
		counts.Live += c.Live - before.counter.Live
		counts.Conflicts += c.Conflicts - before.counter.Conflicts
		counts.Lost += c.Lost - before.counter.Lost
		c.reset(counts, true)
		fill.finish()
		t.publish()
	}
	return nil
}
