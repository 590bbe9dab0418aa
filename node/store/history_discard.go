package store

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/record"
)

// Trimming frees space only through compactions, which need free space themselves and cannot get past
// a corrupt block. The version log is therefore kept in tables of its own, which can be deleted
// without being read if the disk is full or one of them is corrupt. That loses no data: missing
// versions are fetched from other replicas, and a merge that cannot find them fails.

const (
	// discardMinFreeBytes is the space needed to record a discard. A failed write to the manifest or
	// the journal is fatal.
	discardMinFreeBytes = 256 << 10
	// discardPollInterval is how often reclaimHistory checks whether the tables are gone.
	discardPollInterval = 50 * time.Millisecond
)

// historySpan returns the key range of the version logs of all keyspaces.
func historySpan() pebble.KeyRange {
	return pebble.KeyRange{Start: []byte{record.FamilyHistory}, End: []byte{record.FamilyHistory + 1}}
}

// inHistory reports whether a corrupt table holds only the version log. info may be nil.
func inHistory(info *pebble.DataCorruptionInfo) bool {
	span := historySpan()
	return info != nil && bytes.Compare(info.Bounds.Start, span.Start) >= 0 && bytes.Compare(info.Bounds.End.Key, span.End) <= 0
}

func (l *versionLog) markCorrupt() {
	l.corrupt.Store(true)
	l.wakeTrimmer()
}

// tableBytes returns the size of the log's tables, including trimmed entries that have not
// been compacted yet.
func (l *versionLog) tableBytes() int64 {
	span := historySpan()
	size, err := l.engine.database().EstimateDiskUsage(span.Start, span.End)
	if err != nil {
		return 0
	}
	return int64(size)
}

// fitHistory sets the size limit of the version log from headroom, the free space above the
// watermark, which may be negative. If space is nearly exhausted, it has the log discarded. It
// returns how many bytes below the watermark writes may still use, because discarding the log will
// free that much. The caller holds g.mu.
func (g *spaceGuard) fitHistory(headroom int64) (credit int64) {
	l, tables := &g.s.history, g.s.history.tableBytes()
	// The log may use half of the available space. The rest is for entries that await compaction.
	l.spaceLimit.Store(max((headroom+tables)/2, minCompactBytes))
	l.wakeNearLimit()
	if tables < minCompactBytes {
		tables = 0
	}
	needed := tables > 0 && headroom < min(tables/4, g.watermark)
	if l.spaceNeeded.Store(needed); needed {
		g.mu.discarded = true
		l.wakeTrimmer()
	} else if g.mu.discarded {
		// Discarded tables are deleted in the background, once no iterator uses them.
		m := g.s.db.Metrics()
		undeleted := int64(m.Table.ZombieSize + m.Table.ObsoleteSize)
		g.mu.discarded = undeleted > 0
		tables += undeleted
	}
	return min(tables, g.watermark/2)
}

// reclaimHistory discards the log and waits until its tables have left the database.
func (s *Store) reclaimHistory(ctx context.Context, reason trimReason) error {
	if free, err := s.free(); err == nil && free < discardMinFreeBytes {
		return fmt.Errorf("%w: %d KiB must be free to discard the version log", ErrDiskFull, discardMinFreeBytes>>10)
	}
	before := s.db.Metrics().Flush.AsIngestCount
	if err := s.unlessFailed(func() error { return s.history.discard(reason) }); err != nil {
		return err
	}
	// If a memtable holds entries, pebble queues the removal behind its flush.
	for m := s.db.Metrics(); m.MemTable.Count > 1 && m.Flush.AsIngestCount == before; m = s.db.Metrics() {
		select {
		case <-time.After(discardPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		case <-s.closing.begun:
			return ErrClosed
		case <-s.failed.ch:
			return s.failure()
		}
	}
	s.failures.clear() // the discarded tables probably caused these failures
	s.history.corrupt.Store(false)
	s.history.spaceNeeded.Store(false)
	return nil
}

// discard removes the version logs of all keyspaces.
func (l *versionLog) discard(reason trimReason) error {
	l.trimMu.Lock()
	defer l.trimMu.Unlock()
	err := l.engine.excise(historySpan(), func() {
		l.log.Warn("discarded the version log", "reason", reason.String(), "bytes", l.bytes.Load())
		for _, q := range l.queues() {
			l.removed(q.keyspace, q.end, q.oldestMs, reason)
		}
	})
	if err != nil {
		return fmt.Errorf("store: discarding the version log: %w", err)
	}
	return nil
}
