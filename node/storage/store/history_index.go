package store

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/concurrent"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/absence"
	"dynamo/node/storage/store/internal/engine"
)

const (
	// historyDiskShare makes the default size limit of the version log a quarter of the disk. The space guard
	// lowers the limit when data needs the room.
	historyDiskShare = 4
	// fallbackHistoryBytes is the default where the file system does not report its size.
	fallbackHistoryBytes = 1 << 30
)

// versionLog stores superseded versions, from which merges take their ancestors.
//
// Entries are keyed by dot, but must be removed oldest first. So each keyspace also has an age index: a
// queue with one record for each batch that logged something. A record lists the batch's dots and its time.
// Its position is the total size of all earlier batches.
//
// Invariant: a queue has no holes, even after a crash, because records get their positions under the
// commit lock. Open therefore gets the size of the log from the first and the last record, without a scan:
//
//	position   size   dots
//	1000       300    a:7          the log has 1500 + 200 - 1000 = 700 bytes
//	1300       200    b:2 b:3
//	1500       200    a:8
//
// A dot that is logged twice is counted twice, and removed with its first record.
type versionLog struct {
	engine engine.Engine
	clock  *engine.Clock
	log    *slog.Logger
	// corruptEntries counts the entries that could not be decoded.
	corruptEntries *atomic.Uint64

	maxAge   time.Duration
	maxBytes int64
	// memberAbsent is Options.MemberAbsent, and absences has its results.
	memberAbsent func() bool
	absences     absence.Log
	// bytes is the size of all queues.
	bytes atomic.Int64
	// removedBytes is the size of the entries that were trimmed or have expired since Open.
	removedBytes atomic.Int64
	// writtenLogBytes and writtenReceiptBytes are the totals of countWrite.
	writtenLogBytes, writtenReceiptBytes atomic.Int64
	// erasures tells whether versions that were logged ahead may be gone.
	erasures erasureCounts
	// receiptBytes returns the size of the receipts, which share the log's limit.
	receiptBytes func() int64
	// spaceLimit is the size for which the disk has room, and spaceNeeded reports that writes need
	// the space of the log's tables. The space guard sets both.
	spaceLimit  atomic.Int64
	spaceNeeded atomic.Bool
	// corrupt reports that a table of the log or a record of its index is unreadable.
	corrupt atomic.Bool
	wake    concurrent.Signal
	// trimMu serializes removals. The lock order is trimMu, Store.commitMu, mu.
	trimMu sync.Mutex
	mu     struct {
		sync.Mutex
		queues  map[uint64]ageQueue
		trimmed [trimReasons]uint64
	}
}

// ageQueue describes the age index of one keyspace.
type ageQueue struct {
	keyspace   uint64
	start, end record.LogPosition
	// oldestMs is the time of the first record.
	oldestMs int64
	// lostMs is the time of the newest record that was removed for lack of space since Open, or 0.
	lostMs int64
}

func (q ageQueue) empty() bool { return q.start == q.end }

func (q ageQueue) bytes() int64 { return int64(q.end.Bytes - q.start.Bytes) }

// now returns the time for a new entry.
func (l *versionLog) now() time.Time { return l.clock.Now() }

// age returns the age of an entry.
func (l *versionLog) age(timeMs int64) time.Duration { return l.clock.Age(time.UnixMilli(timeMs)) }

// retention returns the age at which entries are removed.
func (l *versionLog) retention() time.Duration {
	return l.absences.Extend(l.now().UnixMilli(), l.maxAge)
}

func (l *versionLog) init(o Options, e engine.Engine, c *engine.Clock, corruptEntries *atomic.Uint64, receiptBytes func() int64) {
	l.engine = e
	l.clock = c
	l.log = o.Logger.With("dir", o.Dir)
	l.corruptEntries = corruptEntries
	l.receiptBytes = receiptBytes
	l.maxAge, l.maxBytes = o.HistoryAge, o.HistoryBytes
	l.memberAbsent = o.MemberAbsent
	l.spaceLimit.Store(math.MaxInt64)
	l.wake = concurrent.NewSignal()
	l.mu.queues = make(map[uint64]ageQueue)
}

// open restores the state of the version log.
func (l *versionLog) open(diskSpace func() (free, total uint64, err error)) error {
	if l.maxBytes <= 0 {
		l.maxBytes = fallbackHistoryBytes
		if _, total, err := diskSpace(); err == nil && total > 0 {
			l.maxBytes = int64(total / historyDiskShare)
		}
	}
	err := l.loadAgeQueues()
	if isCorruption(err) {
		return l.discard(historySpan(), trimCorrupt)
	}
	return err
}

// loadAgeQueues restores the bounds and size of each keyspace's version log from the first and last
// record of its age index.
func (l *versionLog) loadAgeQueues() (err error) {
	span := historySpan()
	it, err := l.engine.Database().NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(it.Close(), err) }()
	for ok := it.First(); ok; {
		first, err := ageRecordAt(it)
		if err != nil {
			return err
		}
		if !it.SeekLT(record.AgeKey(first.Keyspace, math.MaxUint64)) {
			return it.Error()
		}
		last, err := ageRecordAt(it)
		if err != nil {
			return err
		}
		l.mu.queues[first.Keyspace] = ageQueue{keyspace: first.Keyspace, start: first.Start, end: last.End(), oldestMs: first.TimeMs}
		l.bytes.Add(int64(last.End().Bytes - first.Start.Bytes))
		ok = it.SeekGE(record.Successor(record.AppendHistoryScope(nil, first.Keyspace)))
	}
	return nil
}

func ageRecordAt(it *pebble.Iterator) (record.AgeRecord, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return record.AgeRecord{}, err
	}
	a, err := record.DecodeAgeRecord(it.Key(), value)
	if err != nil {
		return a, &CorruptError{Name: "the index of the version log", Err: err}
	}
	return a, nil
}

func isCorruption(err error) bool { return errors.Is(err, ErrCorrupt) || pebble.IsCorruptionError(err) }

func (l *versionLog) queue(keyspace uint64) ageQueue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.queues[keyspace]
}

// queues returns the queues that are not empty.
func (l *versionLog) queues() (all []ageQueue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.mu.queues {
		if !q.empty() {
			all = append(all, q)
		}
	}
	return all
}

// index assigns positions to records of distinct keyspaces and adds them to b. The caller holds the
// commit lock until it has applied b and called appended.
func (l *versionLog) index(b *pebble.Batch, records []record.AgeRecord) error {
	for i := range records {
		records[i].Start = l.queue(records[i].Keyspace).end
		key, value := records[i].Encode()
		if err := b.Set(key, value, nil); err != nil {
			return fmt.Errorf("store: writing the index of the version log: %w", err)
		}
	}
	return nil
}

// appended accounts for records that have become visible.
func (l *versionLog) appended(records []record.AgeRecord) {
	if len(records) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range records {
		q := l.mu.queues[a.Keyspace]
		if q.empty() {
			q.keyspace, q.oldestMs = a.Keyspace, a.TimeMs
		}
		q.end = a.End()
		l.mu.queues[a.Keyspace] = q
		l.bytes.Add(int64(a.Bytes))
	}
	l.wakeNearLimit()
}

// countWrite counts the history of a write that has changed a record. That leaves out the history that a new
// disk copies from other nodes, which says nothing about the rate of writes.
func (l *versionLog) countWrite(logged []record.AgeRecord, receipts []engine.Entry) {
	for _, a := range logged {
		l.writtenLogBytes.Add(int64(a.Bytes))
	}
	for _, r := range receipts {
		l.writtenReceiptBytes.Add(int64(len(r.Key) + len(r.Value)))
	}
}

// removed accounts for the removal of a queue's records before start. The caller holds trimMu.
func (l *versionLog) removed(keyspace uint64, start record.LogPosition, oldestMs int64, reason trimReason) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.mu.queues[keyspace]
	l.bytes.Add(-int64(start.Bytes - q.start.Bytes))
	l.mu.trimmed[reason] += start.Entries - q.start.Entries
	q.start, q.oldestMs = start, oldestMs
	l.mu.queues[keyspace] = q
}

// noteLoss records that a keyspace has lost its entries up to newestMs, if the reason is a lack of space.
func (l *versionLog) noteLoss(keyspace uint64, newestMs int64, reason trimReason) {
	if reason != trimSize && reason != trimDiskSpace {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.mu.queues[keyspace]
	q.lostMs = max(q.lostMs, newestMs)
	l.mu.queues[keyspace] = q
}

// HistoryStats describes the version log.
type HistoryStats struct {
	// Bytes is the size before compression, and LimitBytes its current limit.
	Bytes, LimitBytes int64
	// ReceiptBytes is the size of the receipts. LimitBytes leaves room for them.
	ReceiptBytes int64
	// OldestAge is the age of the oldest entry, or 0 if the log is empty.
	OldestAge time.Duration
	// Trimmed counts the entries removed since Open, by reason.
	Trimmed map[string]uint64
	// Absence is for how long some member has been unreachable, or 0.
	Absence time.Duration
	// Lost has the keyspaces that have lost entries for lack of space since Open, with the age of the newest such entry.
	Lost map[uint64]time.Duration
	// Written is the history that writes have added since Open.
	Written HistorySize
	// MaxBytes is the configured limit of the log and the receipts together, and RoomBytes the size for which the
	// disk has room. The lower one applies.
	MaxBytes, RoomBytes int64
}

// HistoryStats returns the current figures without reading the disk.
func (s *Store) HistoryStats() HistoryStats { return s.history.stats() }

func (l *versionLog) stats() HistoryStats {
	stats := HistoryStats{Bytes: l.bytes.Load(), LimitBytes: l.limit(), ReceiptBytes: l.receiptBytes(), Trimmed: make(map[string]uint64)}
	for _, q := range l.queues() {
		stats.OldestAge = max(stats.OldestAge, l.age(q.oldestMs))
	}
	stats.Written = HistorySize{LogBytes: l.writtenLogBytes.Load(), ReceiptBytes: l.writtenReceiptBytes.Load()}
	stats.MaxBytes, stats.RoomBytes = l.maxBytes, l.spaceLimit.Load()
	stats.Absence = l.absences.Current(l.now().UnixMilli())
	stats.Lost = make(map[uint64]time.Duration)
	l.mu.Lock()
	defer l.mu.Unlock()
	for keyspace, q := range l.mu.queues {
		if q.lostMs != 0 {
			stats.Lost[keyspace] = l.age(q.lostMs)
		}
	}
	for reason := range trimReasons {
		stats.Trimmed[reason.String()] = l.mu.trimmed[reason]
	}
	return stats
}
