package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/record"
)

const (
	// trimInterval is how often the version log is checked for expired entries.
	trimInterval = 5 * time.Second
	// trimBatchEntries is about how many entries one batch removes. Writes wait while it commits.
	trimBatchEntries = 256
	// trimOrderTolerance is how far trimming may depart from oldest-first across keyspaces. In strict
	// order, the records of two busy keyspaces would alternate, and each batch would remove only one
	// record.
	trimOrderTolerance = time.Second
	// maxTrimSlackBytes bounds trimSlack.
	maxTrimSlackBytes = 4 << 20
)

// trimReason is why entries left the version log.
type trimReason int

const (
	trimAge trimReason = iota
	trimSize
	trimDiskSpace
	trimDropped
	trimCorrupt
	trimReasons
)

// String returns the label in metrics.
func (r trimReason) String() string {
	return [trimReasons]string{"age", "size", "disk_space", "keyspace_dropped", "corrupt"}[r]
}

// entryAge returns the age of a log entry. A time in the future counts like one equally far in the
// past. Otherwise an entry that was logged while the clock was a year ahead would block its queue for
// a year.
func entryAge(now time.Time, loggedMs int64) time.Duration {
	return now.Sub(time.UnixMilli(loggedMs)).Abs()
}

// totalLimit is the size limit of the version log and the receipts together.
func (l *versionLog) totalLimit() int64 { return min(l.maxBytes, l.spaceLimit.Load()) }

func (l *versionLog) limit() int64 {
	total := l.totalLimit()
	return total - min(l.receiptBytes.Load(), total/receiptShare)
}

// trimSlack returns the margin for trimming by size. Trimming starts when the log exceeds limit -
// slack, and stops at limit - 2*slack.
func trimSlack(limit int64) int64 { return min(limit/32, maxTrimSlackBytes) }

func (l *versionLog) wakeNearLimit() {
	if limit := l.limit(); l.bytes.Load() > limit-trimSlack(limit) {
		l.wakeTrimmer()
	}
}

func (l *versionLog) wakeTrimmer() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// TrimHistory keeps the version log and the receipts within their limits until ctx ends. It runs each pass
// through work, so that the caller can show when the job is busy. An idle pass does not touch the database.
func (s *Store) TrimHistory(ctx context.Context, work func(pass func())) {
	ticker := time.NewTicker(trimInterval)
	defer ticker.Stop()
	for wake := s.history.wake; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-wake:
		}
		var err error
		work(func() { err = s.trimHistory(ctx) })
		switch {
		case err == nil:
			wake = s.history.wake
		case ctx.Err() != nil, errors.Is(err, ErrClosed), errors.Is(err, ErrFailed):
			return
		default:
			s.log.Warn("failed to trim the version log", "dir", s.dir, "err", err)
			wake = nil // retry at the next tick
		}
	}
}

// trimHistory removes all entries that are due.
func (s *Store) trimHistory(ctx context.Context) error {
	for ctx.Err() == nil {
		if more, err := s.trimStep(ctx); err != nil || !more {
			return err
		}
	}
	return ctx.Err()
}

func (s *Store) trimStep(ctx context.Context) (more bool, err error) {
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.exit()
	// The log may be the cause of a write stall, so it is discarded without waiting for one to end.
	switch {
	case s.history.corrupt.Load():
		return false, s.reclaimHistory(ctx, trimCorrupt)
	case s.history.spaceNeeded.Load():
		return false, s.reclaimHistory(ctx, trimDiskSpace)
	case s.pressure.high.Load(), s.space != nil && s.space.free.Load() <= s.space.critical:
		return false, nil // deletions are writes too
	}
	if err := s.trimReceipts(); err != nil {
		return false, err
	}
	return s.history.trimOldest()
}

// enforceLimit makes a writer trim one batch if the background job has fallen behind. The
// caller holds no locks.
func (l *versionLog) enforceLimit() {
	if l.bytes.Load() > l.maxBytes {
		_, _ = l.trimOldest() // must not fail the write; the job retries and reports the error
	}
}

// trimOldest removes one batch of the oldest entries if the version log exceeds its age or size
// limit. It reports whether there was anything to trim.
func (l *versionLog) trimOldest() (bool, error) {
	l.trimMu.Lock()
	defer l.trimMu.Unlock()
	queues, now := l.queues(), l.now()
	if len(queues) == 0 || l.corrupt.Load() {
		return false, nil
	}
	slices.SortFunc(queues, func(a, b ageQueue) int {
		return cmp.Or(cmp.Compare(entryAge(now, b.oldestMs), entryAge(now, a.oldestMs)), cmp.Compare(a.keyspace, b.keyspace))
	})
	q, limit := queues[0], l.limit()
	if l.maxAge > 0 && entryAge(now, q.oldestMs) > l.maxAge {
		return true, l.trimQueue(q, trimAge, func(a record.AgeRecord) bool { return entryAge(now, a.TimeMs) > l.maxAge })
	}
	excess := l.bytes.Load() - (limit - 2*trimSlack(limit))
	if excess <= 0 {
		return false, nil
	}
	reason, minAge := trimSize, time.Duration(0)
	if limit < l.maxBytes {
		reason = trimDiskSpace
	}
	if len(queues) > 1 {
		minAge = entryAge(now, queues[1].oldestMs) - trimOrderTolerance
	}
	return true, l.trimQueue(q, reason, func(a record.AgeRecord) bool {
		return a.Start.Bytes-q.start.Bytes < uint64(excess) && entryAge(now, a.TimeMs) >= minAge
	})
}

// trimQueue removes one batch of due records, with their entries, from the front of q. The caller
// holds trimMu.
func (l *versionLog) trimQueue(q ageQueue, reason trimReason, due func(record.AgeRecord) bool) error {
	b := l.engine.database().NewBatch()
	start, oldestMs := q.end, q.oldestMs
	lower, upper := record.AgeKey(q.keyspace, q.start.Bytes), record.AgeKey(q.keyspace, q.end.Bytes)
	err := l.engine.each(lower, upper, func(it *pebble.Iterator) (bool, error) {
		a, err := ageRecordAt(it)
		if err != nil {
			return false, err
		}
		oldestMs = a.TimeMs
		if a.Start.Entries-q.start.Entries >= trimBatchEntries || !due(a) {
			start = a.Start
			return false, nil
		}
		return true, errors.Join(deleteEntries(b, a), b.Delete(it.Key(), nil))
	})
	if isCorruption(err) {
		l.markCorrupt()
		return nil
	}
	if err == nil {
		err = l.engine.commit(b)
	}
	if err == nil {
		l.removed(q.keyspace, start, oldestMs, reason)
	}
	return err
}

// deleteEntries adds deletions of the log entries listed in a to the batch. It uses point deletions,
// because range deletions slow down all reads until they are flushed. Each carries a size estimate,
// so that pebble compacts first where that frees the most space.
func deleteEntries(b *pebble.Batch, a record.AgeRecord) error {
	size := (int(a.Bytes)-record.AgeRecordBytes(a.Dots))/int(a.Dots.Count()) - record.HistoryKeyBytes
	var key [record.HistoryKeyBytes]byte
	for d := range a.Dots.All() {
		if err := b.DeleteSized(record.AppendHistoryKey(key[:0], a.Keyspace, d), uint32(size), nil); err != nil {
			return err
		}
	}
	return nil
}

// drop removes the version log of a keyspace. It does not wait for a sync.
func (l *versionLog) drop(keyspace uint64) error {
	l.trimMu.Lock()
	defer l.trimMu.Unlock()
	q := l.queue(keyspace)
	if q.empty() {
		return nil
	}
	b, scope := l.engine.database().NewBatch(), record.AppendHistoryScope(nil, keyspace)
	if err := b.DeleteRange(scope, record.Successor(scope), nil); err != nil {
		return fmt.Errorf("store: dropping the version log of keyspace %016x: %w", keyspace, err)
	}
	err := l.engine.commit(b)
	if err == nil {
		l.removed(keyspace, q.end, q.oldestMs, trimDropped)
	}
	return err
}
