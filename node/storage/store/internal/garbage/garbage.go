// Package garbage estimates how much of the store's tables a compaction would free.
//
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
package garbage

const (
	// An interval of the reclaimer is quiet if it has made less than quietBytes of garbage, and idle if it also
	// has fewer than IdleAccesses reads and writes.
	quietBytes   = 64 << 10
	IdleAccesses = 100
	// A compaction waits for IdleChecks idle intervals in a row, or else for QuietChecks quiet ones. Otherwise each
	// short phase of reads or inserts would rewrite the database, on all replicas at the same time.
	IdleChecks  = 3
	QuietChecks = 60
	// Writes earn the compaction of one byte of tables for each EarnedShare bytes that they replace.
	EarnedShare = 20
)

// Count has the totals from which garbage is estimated. The sizes of records are those after compression.
type Count struct {
	// Deleted bytes have no successor. Pebble does not see how much a small tombstone hides, so it may keep
	// them indefinitely.
	Deleted int64
	// Removed is the part of Deleted that is from deletes, and from values that have lost nearly all their bytes.
	Removed int64
	// Overwritten bytes were replaced by as many new ones. Pebble removes them when it compacts the new ones.
	Overwritten int64
	// Created bytes have no predecessor.
	Created int64
	// Flushed is the size of the tables that flushes have written.
	Flushed int64
}

func (c Count) minus(o Count) Count {
	return Count{
		Deleted:     c.Deleted - o.Deleted,
		Removed:     c.Removed - o.Removed,
		Overwritten: c.Overwritten - o.Overwritten,
		Created:     c.Created - o.Created,
		Flushed:     c.Flushed - o.Flushed,
	}
}

// deletedFromTables returns the deleted bytes that were in a table, for a count that starts at a flush. Until the
// next flush, it assumes that all created bytes are short-lived.
func (c Count) deletedFromTables() int64 {
	neverFlushed := max(0, c.Created-c.Flushed)
	return max(0, c.Deleted-neverFlushed)
}

// Watch follows the garbage from one interval of the reclaimer to the next.
type Watch struct {
	// current is the latest count. atFlush and atCompaction are the counts at the last flush and compaction.
	current, atFlush, atCompaction Count
	// deletedBeforeFlush is the garbage that deletes have left in the tables from atCompaction to atFlush.
	deletedBeforeFlush int64
	// CompactedBytes is the size of the tables after the last compaction, or 0 before the first.
	CompactedBytes int64
	// accesses is the latest total of reads and writes.
	accesses uint64
	// quietIntervals and idleIntervals count consecutive intervals.
	quietIntervals, idleIntervals int
}

// Update ends an interval. now has the totals, and accesses the number of reads and writes, since the store opened.
func (w *Watch) Update(now Count, accesses uint64) {
	w.quietIntervals++
	w.idleIntervals++
	if added := now.minus(w.current); added.Deleted+added.Overwritten >= quietBytes {
		w.quietIntervals, w.idleIntervals = 0, 0
	}
	if accesses-w.accesses >= IdleAccesses {
		w.idleIntervals = 0
	}
	w.current, w.accesses = now, accesses
	if now.Flushed != w.atFlush.Flushed {
		w.deletedBeforeFlush = w.DeletedBytes()
		w.atFlush = now
	}
}

// Reset is called before a compaction.
func (w *Watch) Reset() {
	w.atFlush, w.atCompaction, w.deletedBeforeFlush = w.current, w.current, 0
}

// IsQuiet reports whether enough intervals in a row have been quiet or idle.
func (w *Watch) IsQuiet() bool {
	return w.idleIntervals >= IdleChecks || w.quietIntervals >= QuietChecks
}

// DeletedBytes returns the garbage that deletes have left in the tables since the last compaction.
func (w *Watch) DeletedBytes() int64 {
	return w.deletedBeforeFlush + w.current.minus(w.atFlush).deletedFromTables()
}

// HasEarnedCompaction reports whether the writes since the last compaction have paid for it.
func (w *Watch) HasEarnedCompaction() bool {
	since := w.SinceCompaction()
	return (since.Deleted+since.Overwritten)/EarnedShare >= w.CompactedBytes
}

// SinceCompaction returns the totals since the last compaction.
func (w *Watch) SinceCompaction() Count { return w.current.minus(w.atCompaction) }
