package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
)

// Trimming frees space only through compactions, which need free space themselves and cannot get past
// a corrupt block. The version log is therefore kept in tables of its own, which can be deleted
// without being read if the disk is full or one of them is corrupt. That loses no data: missing
// versions are fetched from other replicas, and a merge that cannot find them fails.
//
// A full disk discards one keyspace's log at a time, the largest first. So that this frees whole files,
// a keyspace with a large share of the log does not share its tables with other keyspaces.

const (
	// discardMinFreeBytes is the space needed to record a discard. A failed write to the manifest or
	// the journal is fatal.
	discardMinFreeBytes = 256 << 10
	// discardPollInterval is how often reclaimHistory checks whether the tables are gone.
	discardPollInterval = 50 * time.Millisecond
	// A keyspace gets tables of its own if it has at least 1/ownTablesShare of the log. Doing that for all
	// keyspaces would make many tiny tables.
	ownTablesShare = 16
)

// historySpan returns the key range of the version logs of all keyspaces.
func historySpan() pebble.KeyRange {
	return pebble.KeyRange{Start: []byte{record.FamilyHistory}, End: []byte{record.FamilyHistory + 1}}
}

// keyspaceSpan returns the key range of one keyspace's version log.
func keyspaceSpan(keyspace uint64) pebble.KeyRange {
	scope := record.AppendHistoryScope(nil, keyspace)
	return pebble.KeyRange{Start: scope, End: record.Successor(scope)}
}

// tableLimit returns the key at which a table that begins with start must end, or nil.
func (l *versionLog) tableLimit(start []byte) []byte {
	limit := record.TableLimit(start)
	if len(start) == 0 || start[0] != record.FamilyHistory {
		return limit
	}
	minBytes := max(l.bytes.Load()/ownTablesShare, minCompactBytes)
	for _, q := range l.queues() {
		if q.bytes() < minBytes {
			continue
		}
		span := keyspaceSpan(q.keyspace)
		for _, bound := range [][]byte{span.Start, span.End} {
			if bytes.Compare(start, bound) < 0 && bytes.Compare(bound, limit) < 0 {
				limit = bound
			}
		}
	}
	return limit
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

// tableBytes returns the size of the log's tables in a span, including trimmed entries that have not
// been compacted yet.
func (l *versionLog) tableBytes(span pebble.KeyRange) int64 {
	size, err := l.engine.Database().EstimateDiskUsage(span.Start, span.End)
	if err != nil {
		return 0
	}
	return int64(size)
}

// largestSpan returns the part of the log that takes the most disk space. That is the log of one keyspace,
// or a range between two logs that has only removed entries.
func (l *versionLog) largestSpan() pebble.KeyRange {
	bounds := [][]byte{historySpan().Start, historySpan().End}
	for _, q := range l.queues() {
		span := keyspaceSpan(q.keyspace)
		bounds = append(bounds, span.Start, span.End)
	}
	slices.SortFunc(bounds, bytes.Compare)
	bounds = slices.CompactFunc(bounds, bytes.Equal)
	largest, largestBytes := historySpan(), int64(0)
	for i := range len(bounds) - 1 {
		span := pebble.KeyRange{Start: bounds[i], End: bounds[i+1]}
		if size := l.tableBytes(span); size > largestBytes {
			largest, largestBytes = span, size
		}
	}
	return largest
}

// fitHistory sets the size limit of the version log from headroom, the free space above the
// watermark, which may be negative. If space is nearly exhausted, it has a part of the log discarded. It
// returns how many bytes below the watermark writes may still use, because discarding the log will
// free that much. The caller holds g.mu.
func (g *spaceGuard) fitHistory(headroom int64) (credit int64) {
	l := &g.s.history
	tables := l.tableBytes(historySpan())
	var undeleted int64
	if g.mu.discarded {
		// Discarded tables are deleted in the background, once no iterator uses them.
		m := g.s.db.Metrics()
		undeleted = int64(m.Table.ZombieSize + m.Table.ObsoleteSize)
		// Their space counts as free, or the next keyspace would be discarded too. headroom may have been
		// read just before their deletion, so they count for one more check.
		headroom += max(undeleted, g.mu.historyBytes-tables)
	}
	g.mu.historyBytes = tables + undeleted
	// The log may use half of the available space. The rest is for entries that await compaction.
	l.spaceLimit.Store(max((headroom+tables)/2, minCompactBytes))
	l.wakeNearLimit()
	if tables < minCompactBytes {
		tables = 0 // too small to be worth discarding
	}
	needed := tables > 0 && headroom < min(tables/4, g.watermark)
	l.spaceNeeded.Store(needed)
	g.mu.discarded = needed || undeleted > 0
	if needed {
		l.wakeTrimmer()
	}
	return min(tables+undeleted, g.watermark/2)
}

// historyDiscarded ends the request for space, until the next check.
func (g *spaceGuard) historyDiscarded() {
	if g == nil {
		return
	}
	g.mu.Lock() // waits for a check that has still seen the discarded tables
	defer g.mu.Unlock()
	g.s.history.spaceNeeded.Store(false)
}

// reclaimHistory discards a span of the log and waits until its tables have left the database.
func (s *Store) reclaimHistory(ctx context.Context, span pebble.KeyRange, reason trimReason) error {
	if free, err := s.free(); err == nil && free < discardMinFreeBytes {
		return fmt.Errorf("%w: %d KiB must be free to discard the version log", ErrDiskFull, discardMinFreeBytes>>10)
	}
	before := s.db.Metrics().Flush.AsIngestCount
	if err := s.unlessFailed(func() error { return s.history.discard(span, reason) }); err != nil {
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
	if reason == trimCorrupt {
		s.history.corrupt.Store(false)
	}
	s.space.historyDiscarded()
	return nil
}

// discard removes the version logs of the keyspaces in a span.
func (l *versionLog) discard(span pebble.KeyRange, reason trimReason) error {
	l.trimMu.Lock()
	defer l.trimMu.Unlock()
	var neededBytes int64
	if reason == trimDiskSpace {
		neededBytes = l.bytes.Load()
	}
	err := l.engine.Excise(span, func() {
		var keyspaces int
		var size int64
		for _, q := range l.queues() {
			if span.Contains(bytes.Compare, pebble.InternalKey{UserKey: keyspaceSpan(q.keyspace).Start}) {
				keyspaces++
				size += q.bytes()
				l.removed(q.keyspace, q.end, q.oldestMs, reason)
				l.noteLoss(q.keyspace, l.now().UnixMilli(), reason)
			}
		}
		l.log.Warn("discarded the version log", "reason", reason.String(), "keyspaces", keyspaces, "bytes", size)
	})
	if err != nil {
		return fmt.Errorf("store: discarding the version log: %w", err)
	}
	return l.engine.MarkLogLost(neededBytes)
}
