package store

import (
	"fmt"
	"sync/atomic"
)

// counts holds the event counters for Stats. They start at 0 with Open.
type counts struct {
	reads, updates, unchanged, checkpoints atomic.Uint64
	corrupt, backgroundErrors              atomic.Uint64
	diskSlow, writeStalls, commits         atomic.Uint64
}

// Stats are for metrics. Counters start at 0 with Open.
type Stats struct {
	// Keys is the number of replicas, including tombstones. It omits trees that are being rebuilt.
	Keys int64
	// Hints and HintBytes are the number and size of the hints for all nodes.
	Hints, HintBytes int64
	// DiskBytes is the size of the database and the journal.
	DiskBytes uint64
	// Updates counts mutations that changed a record, and Unchanged the others. Syncs counts
	// successful waits for the journal; many share one fsync.
	Reads, Updates, Unchanged, Syncs uint64
	// Corrupt counts reads of corrupt records or files, BackgroundErrors failed flushes and compactions.
	Corrupt, BackgroundErrors uint64
	// DiskSlow counts disk operations of over 5 s, WriteStalls the times that writes had to wait.
	DiskSlow, WriteStalls uint64
	// JournalWrittenBytes is the size of all entries that were appended to the journal. Commits counts the
	// batches that were applied to pebble.
	JournalWrittenBytes, Commits uint64
	// Checkpoints counts completed journal checkpoints.
	Checkpoints uint64
	// WALBytes is the size of the journal that Open would replay. MemTableBytes is the memory of
	// memtables, dirty records and buffered journal entries. DebtBytes is the compaction backlog.
	WALBytes, MemTableBytes, DebtBytes uint64
	// ReadAmplification is how many places a read may have to look at.
	ReadAmplification int
	// CacheBytes, CacheHits and CacheMisses are those of the block cache.
	CacheBytes, CacheHits, CacheMisses int64
	// HotBytes is the memory of the record cache, and HotLimitBytes the size to which it may grow.
	HotBytes, HotLimitBytes int64
}

// Stats returns the current statistics. After Close, the fields that come from pebble are zero.
func (s *Store) Stats() Stats {
	c, j := &s.counts, s.journal.Stats()
	st := Stats{
		Keys:             int64(s.keys()),
		Reads:            c.reads.Load(),
		Updates:          c.updates.Load(),
		Unchanged:        c.unchanged.Load(),
		Syncs:            j.Waits,
		Checkpoints:      c.checkpoints.Load(),
		WALBytes:         uint64(j.ReplayBytes),
		Corrupt:          c.corrupt.Load(),
		BackgroundErrors: c.backgroundErrors.Load(),
		DiskSlow:         c.diskSlow.Load(),
		WriteStalls:      c.writeStalls.Load(),

		JournalWrittenBytes: j.AppendedBytes,
		Commits:             c.commits.Load(),
	}
	st.HotBytes, st.HotLimitBytes = s.cache.Size()
	for _, h := range s.HintStats() {
		st.Hints += h.Count
		st.HintBytes += h.Bytes
	}
	if s.enter() != nil {
		return st
	}
	defer s.exit()
	m := s.db.Metrics()
	st.DiskBytes = m.DiskSpaceUsage() + uint64(j.DiskBytes)
	st.MemTableBytes = m.MemTable.Size + uint64(s.dirtyBytes.Load()+j.BufferedBytes)
	st.DebtBytes = m.Compact.EstimatedDebt
	st.ReadAmplification = m.ReadAmp()
	st.CacheBytes = m.BlockCache.Size
	st.CacheHits = m.BlockCache.Hits
	st.CacheMisses = m.BlockCache.Misses
	return st
}

// DiskSpace returns the available and the total bytes of the file system.
func (s *Store) DiskSpace() (free, total uint64, err error) {
	u, err := s.fs.GetDiskUsage(s.dir)
	if err != nil {
		return 0, 0, fmt.Errorf("store: disk space of %s: %w", s.dir, err)
	}
	return u.AvailBytes, u.TotalBytes, nil
}

// ResizeCache replaces Options.HotBytes, the size of the record cache.
func (s *Store) ResizeCache(bytes int64) { s.cache.SetLimit(max(bytes, 0)) }

// CachedBytes returns the memory that the record cache uses.
func (s *Store) CachedBytes() int64 {
	bytes, _ := s.cache.Size()
	return bytes
}
