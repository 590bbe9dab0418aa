package reporting

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"dynamo/node/model/merkle"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

const (
	// budget limits the time that Count spends reading. The next call counts the remainder.
	budget = 300 * time.Millisecond
	// samples is the number of keys read per partition to estimate the average value size.
	samples = 4
	// recountInterval is how often Run looks for trees with unknown counts.
	recountInterval = 10 * time.Second
)

// Store provides the node's local replicas, their hash trees and their index.
type Store interface {
	Trees() []store.TreeID
	TreeRoot(id store.TreeID) (root merkle.Digest, sound bool)
	KeyCounts(id store.TreeID) (counts store.KeyCounts, known bool)
	CountKeys(id store.TreeID) error
	Entries(id store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error
	Get(ref store.Ref) (store.Record, error)
}

// Counter counts the keys of one node and estimates their size. The store maintains the counts of a
// tree once its index has been scanned, which is needed after a start and after a repair.
type Counter struct {
	store Store
	now   func() time.Time
	// mu is held during Count.
	mu struct {
		sync.Mutex
		samples map[store.TreeID]sample
	}
}

// sample is used to estimate a tree's average value size from a few of its keys.
type sample struct {
	// keys is the number of sampled keys, and bytes the total size of their values. treeKeys is the
	// number of live keys that the tree had at the time.
	keys, bytes, treeKeys uint64
	// root is the tree's digest when the sample was taken.
	root merkle.Digest
}

// NewCounter returns a Counter.
func NewCounter(s Store, now func() time.Time) *Counter {
	c := &Counter{store: s, now: now}
	c.mu.samples = make(map[store.TreeID]sample)
	return c
}

// Run scans the trees with unknown counts until ctx ends. It runs each pass through work, so that the
// caller can show when the job is busy.
func (c *Counter) Run(ctx context.Context, work func(pass func()), log *slog.Logger) {
	ticker := time.NewTicker(recountInterval)
	defer ticker.Stop()
	for {
		work(func() {
			for _, id := range c.store.Trees() {
				if ctx.Err() != nil {
					return
				}
				if err := c.store.CountKeys(id); err != nil {
					log.Warn("failed to count keys", "partition", id.Partition, "err", err)
					return
				}
			}
		})
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// Conflicts returns the number of keys with siblings in each tree of the wanted keyspaces that has any.
// It never reads the disk. complete is false while the counts of a tree are unknown.
func (c *Counter) Conflicts(wanted func(keyspace uint64) bool) (conflicts map[store.TreeID]uint64, complete bool) {
	conflicts = make(map[store.TreeID]uint64)
	for _, id := range c.store.Trees() {
		switch counts, known := c.store.KeyCounts(id); {
		case !wanted(id.Keyspace):
		case !known:
			return nil, false
		case counts.Conflicts > 0:
			conflicts[id] = uint64(counts.Conflicts)
		}
	}
	return conflicts, true
}

// Count returns the counts and estimated sizes of the trees of the wanted keyspaces. If the disk fails
// or takes too long, complete is false: sizes may be outdated, and trees with unknown counts are missing.
func (c *Counter) Count(wanted func(keyspace uint64) bool) (out map[store.TreeID]schema.KeyspaceCounts, complete bool, err error) {
	deadline := c.now().Add(budget)
	c.mu.Lock()
	defer c.mu.Unlock()
	out, complete = make(map[store.TreeID]schema.KeyspaceCounts), true
	maps.DeleteFunc(c.mu.samples, func(id store.TreeID, _ sample) bool { return !wanted(id.Keyspace) })
	for _, id := range c.store.Trees() {
		if !wanted(id.Keyspace) {
			continue
		}
		inTime := !c.now().After(deadline)
		if err == nil && inTime {
			err = c.refresh(id)
		}
		counts, known := c.store.KeyCounts(id)
		complete = complete && known && inTime && err == nil
		if known {
			keys := uint64(counts.Live)
			s := c.mu.samples[id]
			out[id] = schema.KeyspaceCounts{Keys: keys, Conflicts: uint64(counts.Conflicts), Bytes: keys * s.bytes / max(s.keys, 1)}
		}
	}
	return out, complete, err
}

// refresh counts a tree if necessary. It takes a new sample if the tree is small, or if its number of
// keys has doubled or halved. The index is ordered by hash, so its first entries are a fair sample.
func (c *Counter) refresh(id store.TreeID) error {
	if err := c.store.CountKeys(id); err != nil {
		return err
	}
	counts, known := c.store.KeyCounts(id)
	root, _ := c.store.TreeRoot(id)
	keys := uint64(counts.Live)
	old := c.mu.samples[id]
	if !known || keys == 0 || root == old.root {
		return nil
	}
	similarSize := keys <= 2*old.treeKeys && 2*keys >= old.treeKeys
	if keys > samples && similarSize {
		return nil
	}
	var first [][]byte
	err := c.store.Entries(id, 0, merkle.Positions, nil, func(e store.Entry) bool {
		if e.Flags&store.EntryDeleted == 0 {
			first = append(first, e.Key)
		}
		return len(first) < samples
	})
	if err != nil {
		return err
	}
	bytes, err := c.size(id, first)
	if err == nil {
		c.mu.samples[id] = sample{keys: uint64(len(first)), bytes: bytes, treeKeys: keys, root: root}
	}
	return err
}

// size returns the total size of the values of keys.
func (c *Counter) size(id store.TreeID, keys [][]byte) (sum uint64, err error) {
	for _, key := range keys {
		r, err := c.store.Get(store.Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: key})
		if err != nil {
			return 0, err
		}
		for _, v := range r.Object.Versions {
			sum += uint64(len(v.Bytes))
		}
	}
	return sum, nil
}
