package store

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"dynamo/node/storage/store/background"
)

const (
	// memTableCount is the number of full memtables at which writes stall. Pebble starts with 256
	// KiB and doubles the size, so an idle node needs little memory.
	memTableCount = 4
	// maxSublevels is the number of L0 sublevels at which writes stall.
	maxSublevels = 32
	// minBaseLevelBytes keeps small memtables from causing more levels.
	minBaseLevelBytes = 16 << 20
	// Larger data blocks compress better and need smaller indexes, but an uncached read decompresses a whole one.
	dataBlockBytes  = 8 << 10
	indexBlockBytes = 4 << 10
)

// pebbleOptions returns the database options. They are tuned for a node that shares a small machine
// with other processes.
func (s *Store) pebbleOptions(o Options) *pebble.Options {
	p := &pebble.Options{
		FS:   s.fs,
		Lock: s.lock,
		// Pebble charges the active memtable and one recycled memtable to the cache.
		CacheSize:                   o.CacheBytes + 2*int64(s.memTable),
		FormatMajorVersion:          databaseFormat,
		Logger:                      &background.Log{To: s.log, Fatal: s.fail},
		EventListener:               s.listener(),
		MemTableSize:                s.memTable,
		MemTableStopWritesThreshold: max(pebbleLimitFactor*memTableCount, int(minPebbleLimitBytes/s.memTable)),
		DisableWAL:                  true, // the journal replaces it
		// Keys are hashed, so each compaction of L0 rewrites the whole base level. That level is therefore
		// only as large as a memtable, and L0 first collects four sublevels, each of which pebble counts twice.
		// The threshold for stalling writes is high, to absorb bursts.
		L0CompactionThreshold:      8,
		L0StopWritesThreshold:      pebbleLimitFactor * maxSublevels,
		LBaseMaxBytes:              max(minBaseLevelBytes, int64(s.memTable)),
		CompactionConcurrencyRange: func() (int, int) { return 1, 2 },
		MaxOpenFiles:               o.Files,
		// FlushDelayDeleteRange stays off. The reclaimer frees the space of dropped keyspaces.
	}
	if o.FS == nil {
		p.WithFSDefaults() // watches the disk's latency
	}
	p.Experimental.FileCacheShards = 2
	p.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{}, s.history.tableLimit(start), nil
	}
	s.space.configure(p)
	p.FS = background.TableFS{FS: p.FS, BeforeCreate: s.beforeTable, BeforeFlush: s.pauseAfterFailedFlush}
	// The last level has a filter too, because the first write of a key looks up a missing key.
	for i := range p.Levels {
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		p.Levels[i].BlockSize = dataBlockBytes
		p.Levels[i].IndexBlockSize = indexBlockBytes
	}
	p.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	return p
}

// pauseAfterFailedFlush delays the first table of a flush that is being retried. Failing compactions
// pause in their scheduler, and must not slow down the flushes that would make room for them.
func (s *Store) pauseAfterFailedFlush() {
	if s.flushFailed.Swap(false) {
		time.Sleep(s.failures.retryDelay())
		s.space.awaitObsoleteTables()
	}
}

func (s *Store) listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: s.backgroundError,
		CompactionEnd:   func(i pebble.CompactionInfo) { s.backgroundEnd(i.Err) },
		FlushBegin:      func(pebble.FlushInfo) { s.checkpoints.flushingSeq.Store(s.checkpoints.appliedSeq.Load()) },
		FlushEnd: func(i pebble.FlushInfo) {
			s.flushFailed.Store(i.Err != nil)
			s.space.countFlush(i.Output)
			s.backgroundEnd(i.Err)
		},
		// Without this hook, pebble treats a bad block as fatal.
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			s.counts.corrupt.Add(1)
			s.log.Error("corrupt file", "path", i.Path, "err", i.Details)
			if inHistory(&i) {
				s.history.markCorrupt()
			} else {
				s.fileCorrupt(i.Path, i.Details)
			}
			time.Sleep(s.damage.retryDelay())
		},
		DiskSlow: func(i pebble.DiskSlowInfo) {
			s.counts.diskSlow.Add(1)
			s.log.Warn("disk is slow", "what", i.String())
		},
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			s.counts.writeStalls.Add(1)
			s.log.Error("write stall: the database is blocking writes in progress", "dir", s.dir, "reason", i.Reason)
		},
		LowDiskSpace: func(i pebble.LowDiskSpaceInfo) {
			s.log.Warn("disk space is low", "dir", s.dir, "available_bytes", i.AvailBytes, "total_bytes", i.TotalBytes)
		},
		PossibleAPIMisuse: func(i pebble.PossibleAPIMisuseInfo) {
			if i.Kind == pebble.MissizedDelete {
				return // deleteEntries passes average sizes
			}
			s.log.Error("database misused", "kind", fmt.Sprint(i.Kind), "what", string(i.ExtraInfo))
		},
	}
}
