package store

import "github.com/cockroachdb/pebble/v2"

// Garbage is the old contents of records and of the version log, which stay in the tables until a
// compaction removes them. Deletes, overwrites, expiry, garbage collection and delivered hints all count
// toward the same total. Once the store is quiet and that total is worth the work, the reclaimer compacts the
// database.
//
// A short-lived value is gone before the next flush, so it leaves no garbage in the tables. A write does not know
// whether its old record is in a table, but the totals between two flushes show it. For example, 30 MB are
// created and 25 MB deleted, and the flush writes 10 MB. So 20 MB never reached a table, and the deletes have left
// 5 MB of garbage.
//
// An application that overwrites its keys in bursts leaves enough garbage before each pause, however long the reclaimer
// waits. But its data does not shrink, and pebble removes that garbage by itself as the writes go on. So overwrites have
// to earn a compaction: after one that has left 100 MB of tables, the next waits until 2 GB have been replaced. There is
// no such wait after a large delete, if the data has become much smaller than it was, or if the disk needs the space.

const (
	// An interval of the reclaimer is quiet if it has made less than quietBytes of garbage, and idle if it also
	// has fewer than idleAccesses reads and writes.
	quietBytes   = 64 << 10
	idleAccesses = 100
	// A compaction waits for idleChecks idle intervals in a row, or else for quietChecks quiet ones. Otherwise each
	// short phase of reads or inserts would rewrite the database, on all replicas at the same time.
	idleChecks  = 3
	quietChecks = 60
	// The store is compacted once garbage may take 1/garbageShare of its tables. So the reclaimer
	// rewrites about garbageShare bytes at most for each byte that it frees.
	garbageShare = 10
	// Overwritten records count only once they take 1/overwrittenShare of the tables. The upper levels of a
	// healthy database hide about a tenth at all times, and pebble removes that by itself.
	overwrittenShare = 3
	// Writes earn the compaction of one byte of tables for each earnedShare bytes that they replace.
	earnedShare = 20
	// The disk needs the space of the garbage if that is 1/spareShare of what is left for writes.
	spareShare = 10
	// A record that keeps less than 1/emptiedShare of its size counts like a deleted one.
	emptiedShare = 10
)

// garbageCount has the totals from which garbage is estimated. The sizes of records are those after compression.
type garbageCount struct {
	// deleted bytes have no successor. Pebble does not see how much a small tombstone hides, so it may keep
	// them indefinitely.
	deleted int64
	// removed is the part of deleted that is from deletes, and from values that have lost nearly all their bytes.
	removed int64
	// overwritten bytes were replaced by as many new ones. Pebble removes them when it compacts the new ones.
	overwritten int64
	// created bytes have no predecessor.
	created int64
	// flushed is the size of the tables that flushes have written.
	flushed int64
}

func (c garbageCount) minus(o garbageCount) garbageCount {
	return garbageCount{
		deleted:     c.deleted - o.deleted,
		removed:     c.removed - o.removed,
		overwritten: c.overwritten - o.overwritten,
		created:     c.created - o.created,
		flushed:     c.flushed - o.flushed,
	}
}

// deletedFromTables returns the deleted bytes that were in a table, for a count that starts at a flush. Until the
// next flush, it assumes that all created bytes are short-lived.
func (c garbageCount) deletedFromTables() int64 {
	neverFlushed := max(0, c.created-c.flushed)
	return max(0, c.deleted-neverFlushed)
}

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
	size := r.compression.compressedBytes(larger.raw) + r.compression.estimate(larger.unreadBytes)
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
func (g *spaceGuard) garbage() garbageCount {
	trimmed := g.s.history.removedBytes.Load()
	return garbageCount{
		deleted:     g.reclaimer.deletedBytes.Load() + trimmed,
		removed:     g.reclaimer.removedBytes.Load() + trimmed,
		overwritten: g.reclaimer.overwrittenBytes.Load(),
		created:     g.reclaimer.createdBytes.Load(),
		flushed:     g.reclaimer.flushedBytes.Load(),
	}
}

// garbageWatch follows the garbage from one interval of the reclaimer to the next.
type garbageWatch struct {
	// current is the latest count. atFlush and atCompaction are the counts at the last flush and compaction.
	current, atFlush, atCompaction garbageCount
	// deletedBeforeFlush is the garbage that deletes have left in the tables from atCompaction to atFlush.
	deletedBeforeFlush int64
	// compactedBytes is the size of the tables after the last compaction, or 0 before the first.
	compactedBytes int64
	// accesses is the latest total of reads and writes.
	accesses uint64
	// quietIntervals and idleIntervals count consecutive intervals.
	quietIntervals, idleIntervals int
}

func (w *garbageWatch) update(now garbageCount, accesses uint64) {
	w.quietIntervals++
	w.idleIntervals++
	if added := now.minus(w.current); added.deleted+added.overwritten >= quietBytes {
		w.quietIntervals, w.idleIntervals = 0, 0
	}
	if accesses-w.accesses >= idleAccesses {
		w.idleIntervals = 0
	}
	w.current, w.accesses = now, accesses
	if now.flushed != w.atFlush.flushed {
		w.deletedBeforeFlush = w.deletedBytes()
		w.atFlush = now
	}
}

// reset is called before a compaction.
func (w *garbageWatch) reset() {
	w.atFlush, w.atCompaction, w.deletedBeforeFlush = w.current, w.current, 0
}

func (w *garbageWatch) isQuiet() bool {
	return w.idleIntervals >= idleChecks || w.quietIntervals >= quietChecks
}

// deletedBytes returns the garbage that deletes have left in the tables since the last compaction.
func (w *garbageWatch) deletedBytes() int64 {
	return w.deletedBeforeFlush + w.current.minus(w.atFlush).deletedFromTables()
}

// hasEarnedCompaction reports whether the writes since the last compaction have paid for it. Without tables, all garbage
// is in the journal, which checkpoints keep within its limit.
func (w *garbageWatch) hasEarnedCompaction(tableBytes int64) bool {
	since := w.current.minus(w.atCompaction)
	return tableBytes >= minReclaimBytes && (since.deleted+since.overwritten)/earnedShare >= w.compactedBytes
}

// hasQuietGarbage reports whether the store is quiet, and has enough garbage to pay for compacting all tables.
func (g *spaceGuard) hasQuietGarbage(w *garbageWatch) bool {
	since := w.current.minus(w.atCompaction)
	deleted, overwritten := w.deletedBytes(), since.overwritten
	if !w.isQuiet() || deleted+overwritten < minReclaimBytes {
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
	hasShrunk := max(since.removed, g.reclaimer.shrunkBytes.Load()) >= worthwhileBytes
	needsSpace := garbageBytes >= spareBytes/spareShare
	return hasShrunk || needsSpace || w.hasEarnedCompaction(tableBytes)
}
