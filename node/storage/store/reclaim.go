package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/concurrent"
	"dynamo/node/model/record"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/garbage"
)

const (
	// reclaimInterval is how often the reclaimer checks whether to compact.
	reclaimInterval = time.Second
	// minCompactBytes is the size below which a range is left to automatic compactions.
	minCompactBytes = 64 << 10
	// Less than minReclaimBytes of garbage never causes a compaction of the whole database.
	minReclaimBytes = 1 << 20
	// A disk that is short of space is compacted once 1/reclaimShare of its tables has been deleted.
	reclaimShare = 4
	// maxRemovalWait limits the wait for replaced tables, because an iterator may keep them for a long time.
	maxRemovalWait = stallAfter / 2
	// maxObsoleteWait limits the wait of a failed flush for the removal of its tables.
	maxObsoleteWait = 30 * time.Second
)

// reclaimer frees the space of deleted data. Pebble compacts only in response to writes, and a full
// or quiet disk gets few. The ranges between cuts are compacted one at a time, to limit the temporary space.
type reclaimer struct {
	// wake signals that mu.dropped has trees. urgent signals that a write is waiting; see hurry.
	wake, urgent concurrent.Signal
	// replacedBytes is the size of the records that were deleted, or changed on a full disk, since the
	// whole database was last compacted.
	replacedBytes atomic.Int64
	// These are the totals of a garbage.Count since Open, without the version log.
	deletedBytes, removedBytes, overwrittenBytes, createdBytes, flushedBytes atomic.Int64
	// shrunkBytes is how far the records are below their largest total size since the last compaction.
	shrunkBytes atomic.Int64

	compression garbage.Sampler
	mu          struct {
		sync.Mutex
		// dropped are the dropped trees that have yet to be compacted.
		dropped []TreeID
		// awaited is the channel that hurry has returned, or nil.
		awaited chan struct{}
	}
}

// reclaim schedules the compaction of dropped trees.
func (g *spaceGuard) reclaim(ids []TreeID) {
	if g == nil {
		return
	}
	g.reclaimer.mu.Lock()
	g.reclaimer.mu.dropped = append(g.reclaimer.mu.dropped, ids...)
	g.reclaimer.mu.Unlock()
	g.reclaimer.wake.Notify()
}

// replaced accounts for a change whose old record should be compacted away.
func (g *spaceGuard) replaced(c *change) {
	if g == nil {
		return
	}
	g.reclaimer.countGarbage(c)
	if c.to.flags&EntryDeleted != 0 || g.full.Load() {
		g.reclaimer.replacedBytes.Add(int64(len(c.key) + c.from.size()))
	}
}

// hurry starts the next compaction of the whole database without a pause. The channel is closed when
// the running or the next one has succeeded.
func (r *reclaimer) hurry() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.awaited == nil {
		r.mu.awaited = make(chan struct{})
	}
	r.urgent.Notify()
	return r.mu.awaited
}

// runReclaimer runs until the guard is stopped.
func (g *spaceGuard) runReclaimer() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		select {
		case <-g.stopped:
		case <-g.s.failed.ch:
		}
		cancel()
	})
	var (
		// refused is the number of refused writes at the last compaction.
		refused = g.refused.Load()
		// If compacted is set, the whole database was compacted after the journal entry seq.
		compacted bool
		seq       uint64
		watch     garbage.Watch
	)
	t := time.NewTicker(reclaimInterval)
	defer t.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-g.reclaimer.wake:
			err = g.compact(ctx, g.reclaimer.takeDropped())
		case <-t.C:
			last := g.s.journal.Last()
			watch.Update(g.garbage(), g.s.counts.reads.Load()+g.s.counts.updates.Load())
			if compacted && last == seq {
				continue // nothing has changed since the last compaction
			}
			shortOfSpace := g.refused.Load() != refused || g.full.Load()
			if !shortOfSpace && !g.mostlyDeleted() && !g.hasQuietGarbage(&watch) {
				continue
			}
			watch.Reset()
			g.reclaimer.shrunkBytes.Store(0)
			refused = g.refused.Load()
			err = g.compactAll(ctx)
			watch.CompactedBytes = g.s.db.Metrics().Total().TablesSize
			compacted = err == nil
			seq = last
			t.Reset(reclaimInterval)
		case <-g.reclaimer.urgent:
			err = g.compactAll(ctx)
		}
		if err != nil && ctx.Err() == nil && !disk.NoSpace(err) { // backgroundError reports a full disk
			g.s.log.Warn("failed to reclaim space", "dir", g.s.dir, "err", err)
		}
	}
}

// compactAll compacts the whole database, and lets the writes continue that wait for this.
func (g *spaceGuard) compactAll(ctx context.Context) error {
	r := &g.reclaimer
	replaced := r.replacedBytes.Load()
	if err := g.compact(ctx, []pebble.KeyRange{{Start: []byte{0}, End: []byte{0xff}}}); err != nil {
		return err
	}
	if err := g.awaitRemovals(); err != nil {
		return err
	}
	r.replacedBytes.Add(-replaced)
	g.mu.Lock()
	g.check()
	g.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.awaited != nil {
		close(r.mu.awaited)
		r.mu.awaited = nil
	}
	return nil
}

// awaitRemovals waits briefly for the space of replaced tables, which pebble removes in the background. Otherwise deletes
// would count on that space, use up what is really free, and be refused.
func (g *spaceGuard) awaitRemovals() error {
	for range maxRemovalWait / flushPollInterval {
		if free, err := g.s.free(); err == nil && g.compactingBytes(free) == 0 {
			break
		}
		if err := g.s.pause(flushPollInterval); err != nil {
			return err
		}
	}
	return nil
}

// awaitObsoleteTables waits until pebble has removed the tables of a failed flush. An earlier retry would fill the space
// as it becomes free, fail, and leave as many tables again.
func (g *spaceGuard) awaitObsoleteTables() {
	if g == nil || !g.started.Load() {
		return
	}
	for range maxObsoleteWait / flushPollInterval {
		if g.s.pause(flushPollInterval) != nil || g.s.db.Metrics().Table.ObsoleteSize == 0 {
			return
		}
	}
}

// takeDropped returns the ranges of the replicas and version logs of the scheduled trees.
func (r *reclaimer) takeDropped() (ranges []pebble.KeyRange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	add := func(prefix []byte) {
		ranges = append(ranges, pebble.KeyRange{Start: prefix, End: record.Successor(prefix)})
	}
	seen := make(map[uint64]bool)
	for _, id := range r.mu.dropped {
		add(record.AppendScope([]byte{record.FamilyOwn}, id.Partition, id.Keyspace))
		if !seen[id.Keyspace] {
			seen[id.Keyspace] = true
			add(record.AppendHistoryScope(nil, id.Keyspace))
		}
	}
	r.mu.dropped = nil
	return ranges
}

// mostlyDeleted reports whether deleted records may take more space than is left for writes, and
// enough of the tables to pay for compacting all of them.
func (g *spaceGuard) mostlyDeleted() bool {
	deleted := g.reclaimer.replacedBytes.Load()
	if deleted < max(g.headroom.Load(), minReclaimBytes) {
		return false
	}
	size, err := g.s.db.EstimateDiskUsage([]byte{0}, []byte{0xff})
	return err == nil && uint64(deleted) >= size/reclaimShare
}

// compact flushes all writes and compacts the given ranges. This is a no-op for tables that have not
// been written over since their last compaction. It continues after a compaction that lacks space,
// because a later one may free some.
func (g *spaceGuard) compact(ctx context.Context, ranges []pebble.KeyRange) (err error) {
	defer g.s.failOnPanic(&err)
	if err := g.flush(ctx); err != nil {
		return err
	}
	cuts := g.layout.findCuts()
	for _, r := range ranges {
		for lower := r.Start; bytes.Compare(lower, r.End) < 0; {
			upper := cuts.Next(lower, r.End)
			rangeErr := g.compactRange(ctx, lower, upper)
			if rangeErr != nil && !disk.NoSpace(rangeErr) {
				return rangeErr
			}
			lower = upper
			err = cmp.Or(err, rangeErr)
		}
	}
	return err
}

// flush moves all writes into tables, and has the journal released.
func (g *spaceGuard) flush(ctx context.Context) error {
	s := g.s
	if s.journal.Stats().EntryBytes == 0 {
		return nil
	}
	if err := s.writeBackAll(); err != nil {
		return err
	}
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-ctx.Done():
		return ctx.Err()
	}
	// Waiting deletes need the space of the journal too. But a checkpoint may itself lack space for its next
	// segment, which only the compactions can free.
	brief, cancel := context.WithTimeout(ctx, sealRetryDelay)
	defer cancel()
	err = s.releaseJournal(brief)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// compactRange compacts the keys from lower to just before upper.
func (g *spaceGuard) compactRange(ctx context.Context, lower, upper []byte) error {
	// Pebble's bounds are inclusive, so upper itself would add the first table of the next range.
	if last := justBefore(upper); bytes.Compare(lower, last) < 0 {
		upper = last
	}
	if size, err := g.s.db.EstimateDiskUsage(lower, upper); err != nil || size < minCompactBytes {
		return cmp.Or(err, ctx.Err())
	}
	return g.s.db.Compact(ctx, lower, upper, false)
}

// justBefore returns a key that is smaller than key, which must not be empty, with few keys between
// the two.
func justBefore(key []byte) []byte {
	n := len(key) - 1
	if key[n] == 0 {
		return key[:n]
	}
	return append(key[:n:n], key[n]-1, 0xff, 0xff, 0xff, 0xff)
}
