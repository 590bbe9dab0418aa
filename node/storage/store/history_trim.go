package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/absence"
)

const (
	// trimInterval is how often the version log is checked for expired entries. Each check also observes the members.
	trimInterval = absence.Interval
	// trimBatchEntries is about how many entries one batch removes. Writes wait while it commits.
	trimBatchEntries = 256
	// One batch may make the largest keyspace's log smaller than the next one by 1/trimShareTolerance.
	// Otherwise two logs of the same size would alternate, and each batch would remove only one record.
	trimShareTolerance = 32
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

// totalLimit is the size limit of the version log and the receipts together.
func (l *versionLog) totalLimit() int64 { return min(l.maxBytes, l.spaceLimit.Load()) }

// limit is the size limit of the version log alone.
func (l *versionLog) limit() int64 {
	total := l.totalLimit()
	return total - min(l.receiptBytes(), total/receiptShare)
}

// HistorySize is an amount of history.
type HistorySize struct{ LogBytes, ReceiptBytes int64 }

// NeededBytes returns the lowest limit on history at which nothing is removed early, if writes add h in each HistoryAge.
func (h HistorySize) NeededBytes() int64 {
	receipts := 2 * h.ReceiptBytes // two periods are kept
	return max(receipts*receiptShare, h.LogBytes+receipts)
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
	l.wake.Notify()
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
	s.history.observeMembers()
	// Discard the log even during a write stall, because the log may be its cause.
	switch {
	case s.history.corrupt.Load():
		return false, s.reclaimHistory(ctx, historySpan(), trimCorrupt)
	case s.history.spaceNeeded.Load():
		return false, s.reclaimHistory(ctx, s.history.largestSpan(), trimDiskSpace)
	case s.writesBlocked():
		return false, nil // deletions are writes too
	}
	if err := s.receipts.Trim(s.history.totalLimit()/receiptShare, s.RecentlyFull()); err != nil {
		return false, err
	}
	return s.history.trimBatch()
}

// observeMembers records whether a member is absent; see package absence.
func (l *versionLog) observeMembers() {
	if l.memberAbsent != nil {
		l.absences.Observe(l.now().UnixMilli(), l.memberAbsent())
	}
}

// writesBlocked reports whether even small writes of background jobs should wait.
func (s *Store) writesBlocked() bool {
	if s.pressure.high.Load() {
		return true
	}
	if s.space != nil {
		return s.space.free.Load() <= s.space.critical
	}
	// Without the space guard, a write that finds no space stops the node. Optional writes must not cause that.
	free, err := s.free()
	return err == nil && free < minJournalBytes
}

// enforceLimit makes a writer trim one batch if the background job has fallen behind. The
// caller holds no locks.
func (l *versionLog) enforceLimit() {
	if l.isOverLimit() {
		_, _ = l.trimBatch() // must not fail the write; the job retries and reports the error
	}
}

func (l *versionLog) isOverLimit() bool { return l.bytes.Load() > l.maxBytes }

// trimBatch removes one batch of entries if the version log exceeds its age or size limit. It reports
// whether there was anything to trim.
func (l *versionLog) trimBatch() (bool, error) {
	l.trimMu.Lock()
	defer l.trimMu.Unlock()
	if l.corrupt.Load() {
		return false, nil
	}
	queues := l.queuesBySize()
	retention := l.retention()
	expired := func(timeMs int64) bool { return l.maxAge > 0 && l.age(timeMs) > retention }
	for _, q := range queues {
		if expired(q.oldestMs) {
			return true, l.trimQueue(q, trimAge, func(a record.AgeRecord) bool { return expired(a.TimeMs) })
		}
	}
	limit := l.limit()
	excess := l.bytes.Load() - (limit - 2*trimSlack(limit))
	if excess <= 0 || len(queues) == 0 {
		return false, nil
	}
	reason := trimSize
	if l.totalLimit() < l.maxBytes {
		reason = trimDiskSpace
	}
	// The largest keyspace loses its oldest entries, so one that fills the log cannot erase the history
	// of the others.
	largest := queues[0]
	if len(queues) > 1 {
		next := queues[1].bytes()
		excess = min(excess, largest.bytes()-next+next/trimShareTolerance)
	}
	return true, l.trimQueue(largest, reason, func(a record.AgeRecord) bool {
		return int64(a.Start.Bytes-largest.start.Bytes) < max(excess, 1)
	})
}

// queuesBySize returns the queues that are not empty, the largest first.
func (l *versionLog) queuesBySize() []ageQueue {
	queues := l.queues()
	slices.SortFunc(queues, func(a, b ageQueue) int {
		return cmp.Or(cmp.Compare(b.bytes(), a.bytes()), cmp.Compare(a.keyspace, b.keyspace))
	})
	return queues
}

// trimQueue removes one batch of due records, with their entries, from the front of q. The caller
// holds trimMu.
func (l *versionLog) trimQueue(q ageQueue, reason trimReason, due func(record.AgeRecord) bool) error {
	b := l.engine.Database().NewBatch()
	// start becomes the position of the first record that stays, and oldestMs its time.
	start := q.end
	oldestMs := q.oldestMs
	var newestRemovedMs int64
	lower, upper := record.AgeKey(q.keyspace, q.start.Bytes), record.AgeKey(q.keyspace, q.end.Bytes)
	err := l.engine.Each(lower, upper, func(it *pebble.Iterator) (bool, error) {
		a, err := ageRecordAt(it)
		if err != nil {
			return false, err
		}
		oldestMs = a.TimeMs
		if a.Start.Entries-q.start.Entries >= trimBatchEntries || !due(a) {
			start = a.Start
			return false, nil
		}
		newestRemovedMs = a.TimeMs
		return true, errors.Join(deleteEntries(b, a), b.Delete(it.Key(), nil))
	})
	if isCorruption(err) {
		l.markCorrupt()
		return nil
	}
	if err == nil {
		err = l.engine.Commit(b)
	}
	if err == nil {
		l.removed(q.keyspace, start, oldestMs, reason)
		l.noteLoss(q.keyspace, newestRemovedMs, reason)
		l.removedBytes.Add(int64(start.Bytes - q.start.Bytes))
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
	b, span := l.engine.Database().NewBatch(), keyspaceSpan(keyspace)
	if err := b.DeleteRange(span.Start, span.End, nil); err != nil {
		return fmt.Errorf("store: dropping the version log of keyspace %016x: %w", keyspace, err)
	}
	err := l.engine.Commit(b)
	if err == nil {
		l.removed(keyspace, q.end, q.oldestMs, trimDropped)
	}
	return err
}
