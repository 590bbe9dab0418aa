package store

import (
	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/store/internal/garbage"
)

// This file decides when the reclaimer compacts a quiet store. Package garbage describes the estimates.

const (
	// The store is compacted once garbage may take 1/garbageShare of its tables. So the reclaimer
	// rewrites about garbageShare bytes at most for each byte that it frees.
	garbageShare = 10
	// Overwritten records count only once they take 1/overwrittenShare of the tables. The upper levels of a
	// healthy database hide about a tenth at all times, and pebble removes that by itself.
	overwrittenShare = 3
	// The disk needs the space of the garbage if that is 1/spareShare of what is left for writes.
	spareShare = 10
	// A record that keeps less than 1/emptiedShare of its size counts like a deleted one.
	emptiedShare = 10
)

// countGarbage counts the old and the new record of a change.
func (r *reclaimer) countGarbage(c *change) {
	smaller, larger := c.from, c.to
	shrinks := c.to.size() < c.from.size()
	if shrinks {
		smaller, larger = c.to, c.from
	}
	if larger.size() == 0 {
		return
	}
	size := r.compression.CompressedBytes(larger.raw) + r.compression.Estimate(larger.unreadBytes)
	overwritten := size * int64(smaller.size()) / int64(larger.size())
	r.overwrittenBytes.Add(overwritten)
	difference := size - overwritten
	if !shrinks {
		r.createdBytes.Add(difference)
		r.addShrinkage(-difference)
		return
	}
	r.deletedBytes.Add(difference)
	r.addShrinkage(difference)
	if c.to.flags&EntryDeleted != 0 || c.to.size() < c.from.size()/emptiedShare {
		r.removedBytes.Add(difference)
	}
}

// addShrinkage changes shrunkBytes. Growth makes up for earlier shrinkage, but not for a later one.
func (r *reclaimer) addShrinkage(bytes int64) {
	for {
		old := r.shrunkBytes.Load()
		if sum := max(old+bytes, 0); sum == old || r.shrunkBytes.CompareAndSwap(old, sum) {
			return
		}
	}
}

// countFlush counts the tables of a flush.
func (g *spaceGuard) countFlush(tables []pebble.TableInfo) {
	if g == nil {
		return
	}
	for _, t := range tables {
		g.reclaimer.flushedBytes.Add(int64(t.Size))
	}
}

// garbage returns the totals since Open.
func (g *spaceGuard) garbage() garbage.Count {
	trimmed := g.s.history.removedBytes.Load()
	return garbage.Count{
		Deleted:     g.reclaimer.deletedBytes.Load() + trimmed,
		Removed:     g.reclaimer.removedBytes.Load() + trimmed,
		Overwritten: g.reclaimer.overwrittenBytes.Load(),
		Created:     g.reclaimer.createdBytes.Load(),
		Flushed:     g.reclaimer.flushedBytes.Load(),
	}
}

// hasQuietGarbage reports whether the store is quiet, and has enough garbage to pay for compacting all tables.
func (g *spaceGuard) hasQuietGarbage(w *garbage.Watch) bool {
	since := w.SinceCompaction()
	deleted, overwritten := w.DeletedBytes(), since.Overwritten
	if !w.IsQuiet() || deleted+overwritten < minReclaimBytes {
		return false
	}
	levels := g.s.db.Metrics().Levels
	var tableBytes int64
	for _, level := range levels {
		tableBytes += level.TablesSize
	}
	// Only the latest overwrite of a key hides a record in a table, and only until it has reached the last level.
	uncompactedBytes := g.s.dirtyBytes.Load() + tableBytes - levels[len(levels)-1].TablesSize
	garbageBytes := deleted
	if hiddenBytes := min(overwritten, uncompactedBytes); hiddenBytes >= tableBytes/overwrittenShare {
		garbageBytes += hiddenBytes
	}
	// A compaction writes its output before it frees its input. Close to the watermark, that would make the
	// guard discard the version log or refuse writes, so mostlyDeleted alone decides there.
	outputBytes := min(tableBytes-garbageBytes, g.layout.reserveBytes)
	spareBytes := g.free.Load() - g.watermark
	worthwhileBytes := max(minReclaimBytes, tableBytes/garbageShare)
	if spareBytes < 2*outputBytes || garbageBytes < worthwhileBytes {
		return false
	}
	hasShrunk := max(since.Removed, g.reclaimer.shrunkBytes.Load()) >= worthwhileBytes
	needsSpace := garbageBytes >= spareBytes/spareShare
	// Without tables, all garbage is in the journal, which checkpoints keep within its limit.
	isEarned := tableBytes >= minReclaimBytes && w.HasEarnedCompaction()
	return hasShrunk || needsSpace || isEarned
}
