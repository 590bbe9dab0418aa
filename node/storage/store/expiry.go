package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/deadlines"
	"dynamo/node/storage/store/internal/engine"
)

// Each replica drops expired values by itself. Index entries have the deadlines, and the earliest one
// of each leaf is kept in memory. A sweep scans only the leaves that are due, so a TTL costs a write no further
// database entry. A branch would be too coarse, because expired keys stay in the index until garbage collection.
//
// A sweep does not delete an expired value. It turns it into a marker: a tombstone with the same dot, which wins a
// join against the value. So replicas may sweep at different times, and anti-entropy cannot bring the value back.
// Reads do not depend on the sweep, because they hide expired values themselves.
//
// Example: a leaf has keys with the deadlines 10:00 and 10:30, so its entry in the schedule is 10:00. The first
// sweep after that scans the leaf, expires one key, and puts the leaf back with 10:30.

const (
	// sweepInterval is the pause between two sweeps.
	sweepInterval = 5 * time.Second
	// A sweep pauses for sweepPause after passing sweepPauseEntries entries that are not due. Expiring
	// is not paced: that work is bounded by what clients write, and must keep up with them.
	sweepPause, sweepPauseEntries = 10 * time.Millisecond, 1000
	// sweepBatchKeys bounds the records that a sweep has in memory.
	sweepBatchKeys = 32
	// maxExpiredLogs limits how many expired keys are queued for the removal of their version log
	// entries. The entries of further keys stay in the log until they are trimmed by age.
	maxExpiredLogs = 1 << 16
	// alreadyDueMs is a deadline that has always passed. 0 would mean that there is none.
	alreadyDueMs = 1
)

// expiredLog names the log entries of a key that has no value left.
type expiredLog struct {
	keyspace uint64
	dots     causal.Dots
}

// expirySchedule holds the work for the next sweeps. The zero value is ready for use.
type expirySchedule struct {
	expired atomic.Uint64
	// maxLeafBytes is Options.ExpiryBytes.
	maxLeafBytes int64
	// Invariant: next is never later than a deadline in the index, except while a sweep scans the
	// leaf. Writers add a deadline after their entry is visible.
	mu struct {
		sync.Mutex
		next map[TreeID]*deadlines.Tree
		// leafBytes is the sum of deadlines.Tree.LeafBytes.
		leafBytes int64
		logs      []expiredLog
	}
}

// update calls fn with the deadlines of a tree and with mu held, and accounts for their memory.
func (e *expirySchedule) update(id TreeID, fn func(*deadlines.Tree)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.next == nil {
		e.mu.next = make(map[TreeID]*deadlines.Tree)
	}
	t := e.mu.next[id]
	if t == nil {
		t = new(deadlines.Tree)
		e.mu.next[id] = t
	}
	before := t.LeafBytes()
	fn(t)
	e.mu.leafBytes -= before
	if t.EarliestMs == 0 {
		delete(e.mu.next, id)
	} else {
		e.mu.leafBytes += t.LeafBytes()
	}
}

func (e *expirySchedule) addBranch(id TreeID, branch int, deadlineMs uint64) {
	e.update(id, func(t *deadlines.Tree) { t.AddBranch(branch, deadlineMs) })
}

func (e *expirySchedule) removeTree(id TreeID) {
	e.update(id, func(t *deadlines.Tree) { *t = deadlines.Tree{} })
}

// noteEntry schedules a key whose index entry has been written.
func (e *expirySchedule) noteEntry(ref Ref, d causal.Deadlines) {
	if d.NextMs == 0 {
		return
	}
	leaf := merkle.PositionOf(ref.Key)
	e.update(ref.Tree(), func(t *deadlines.Tree) { t.AddLeaf(leaf, d.NextMs, e.mu.leafBytes < e.maxLeafBytes) })
}

// noteChange schedules the removal of a key's version log if an expiry has left it without a value, whether
// by a sweep or by a marker from another replica.
func (e *expirySchedule) noteChange(ref Ref, before, after causal.Object, logged bool) {
	if !after.HasMarker() {
		return
	}
	// If the key had no value, there is usually nothing to free. The exceptions are a key whose old values are in the
	// log, and a purge, which turns tombstones into markers.
	if !before.HasValue() && !logged {
		if purged := !before.IsZero() && !before.Markers().Equal(after.Markers()); !purged {
			return
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	hasLogEntries := logged || after.HasHistory()
	if !after.HasValue() && hasLogEntries && len(e.mu.logs) < maxExpiredLogs {
		e.mu.logs = append(e.mu.logs, expiredLog{ref.Keyspace, causal.WithDocuments(after.Basis().All())})
	}
}

func (e *expirySchedule) hasDue(id TreeID, nowMs uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.mu.next[id]
	return t != nil && t.EarliestMs <= nowMs
}

func (e *expirySchedule) takeDue(id TreeID, nowMs uint64) (due [merkle.Branches][]deadlines.Span) {
	e.update(id, func(t *deadlines.Tree) { due = t.TakeDue(nowMs) })
	return due
}

func (e *expirySchedule) trees() []TreeID {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.SortedFunc(maps.Keys(e.mu.next), compareTrees)
}

func (e *expirySchedule) takeLogs() (logs []expiredLog) {
	e.mu.Lock()
	defer e.mu.Unlock()
	logs, e.mu.logs = e.mu.logs, nil
	return logs
}

// ExpiredKeys returns how many records the sweeps have changed since Open.
func (s *Store) ExpiredKeys() uint64 { return s.expiry.expired.Load() }

// Hold lets the caller of SweepExpired delay expiry. It is called once for each sweep, and returns a function that
// tells for how long a tree keeps values after their deadline. That is called only for trees with expired values.
type Hold func() func(TreeID) time.Duration

func noHold() func(TreeID) time.Duration { return func(TreeID) time.Duration { return 0 } }

// SweepExpired replaces expired values by markers until ctx ends, even on a full disk. nowMs returns
// 0 while the time cannot be trusted. Each sweep runs through work, as in TrimHistory.
func (s *Store) SweepExpired(ctx context.Context, nowMs func() uint64, hold Hold, work func(pass func())) {
	w := s.newSweeper(nowMs)
	w.hold = hold
	for jobs.Pause(ctx, sweepInterval) {
		var err error
		work(func() { err = w.sweep(ctx) })
		if ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) {
			return
		}
		if err != nil {
			s.log.Warn("failed to drop expired values", "dir", s.dir, "err", err)
		}
	}
}

// sweeper is the state of SweepExpired.
type sweeper struct {
	store *Store
	nowMs func() uint64
	hold  Hold
	// skipped counts the entries that were not due since the last pause.
	skipped int
}

// newSweeper makes every branch with keys due, so that the first sweep rebuilds the schedule.
func (s *Store) newSweeper(nowMs func() uint64) *sweeper {
	for _, id := range s.Trees() {
		for branch, digest := range s.TreeBranches(id) {
			if !digest.IsZero() {
				s.expiry.addBranch(id, branch, alreadyDueMs)
			}
		}
	}
	return &sweeper{store: s, nowMs: nowMs, hold: noHold}
}

// sweep visits all due leaves. It returns the first error; the next sweep retries what has failed.
func (w *sweeper) sweep(ctx context.Context) (err error) {
	schedule := &w.store.expiry
	hold := w.hold()
	for _, id := range schedule.trees() {
		nowMs := w.nowMs()
		if !schedule.hasDue(id, nowMs) {
			continue
		}
		nowMs -= min(nowMs, uint64(hold(id).Milliseconds()))
		for branch, spans := range schedule.takeDue(id, nowMs) {
			if len(spans) == 0 {
				continue
			}
			if branchErr := w.sweepLeaves(ctx, id, spans, nowMs); branchErr != nil {
				schedule.addBranch(id, branch, nowMs) // retry in the next sweep
				err = cmp.Or(err, branchErr)
			}
		}
		err = cmp.Or(err, w.dropLogs())
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return cmp.Or(err, w.dropLogs())
}

// sweepLeaves expires the due keys in some leaves of one branch, and schedules their other keys.
func (w *sweeper) sweepLeaves(ctx context.Context, id TreeID, spans []deadlines.Span, nowMs uint64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var due [][]byte
	err := w.store.spanEntries(id, spans, func(e Entry) {
		if e.Deadlines.Due(nowMs) {
			due = append(due, e.Key)
			return
		}
		w.store.expiry.noteEntry(Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: e.Key}, e.Deadlines)
		w.skipped++
	})
	for keys := range slices.Chunk(due, sweepBatchKeys) {
		err = cmp.Or(err, w.expire(ctx, id, keys, nowMs))
	}
	for ; w.skipped >= sweepPauseEntries; w.skipped -= sweepPauseEntries {
		jobs.Pause(ctx, sweepPause)
	}
	return err
}

// errNotDue aborts the mutation of a record that has nothing to expire, because it was overwritten
// since the scan or is marked as lost.
var errNotDue = errors.New("no value has expired")

func (w *sweeper) expire(ctx context.Context, id TreeID, keys [][]byte, nowMs uint64) (err error) {
	update := func(r Record) (Record, error) {
		if !r.Object.Deadlines().Due(nowMs) {
			return r, errNotDue
		}
		r.Object = r.Object.Expire(nowMs)
		return r, nil
	}
	mutations := make([]Mutation, len(keys))
	for i, key := range keys {
		ref := Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: key}
		mutations[i] = Mutation{Ref: ref, Update: func(r Record) (Record, error) {
			r, err := update(r)
			if err != nil {
				// The index entry may be due before the record is, so schedule the record's own deadline. Release 0.3
				// indexed the earliest deadline of the siblings, even if they expire together.
				w.store.expiry.noteEntry(ref, r.Object.Deadlines())
			}
			return r, err
		}}
	}
	w.store.Apply(ctx, mutations, Buffered, nil)
	for i := range mutations {
		if m := &mutations[i]; m.Err == nil {
			w.store.expiry.expired.Add(1)
		} else if !errors.Is(m.Err, errNotDue) {
			err = cmp.Or(err, m.Err)
		}
	}
	return err
}

// dropLogs removes the log entries of expired keys. Their age records stay, so they count toward the
// size of the log until they would have been trimmed.
func (w *sweeper) dropLogs() error {
	for _, log := range w.store.expiry.takeLogs() {
		if err := w.store.dropLog(log.keyspace, log.dots); err != nil {
			return err
		}
	}
	return nil
}

// dropLog removes the log entries with the given dots. It keeps the markers of a purge, which have no value,
// and by which later writes with an old context are refused.
func (s *Store) dropLog(keyspace uint64, dots causal.Dots) error {
	defer s.history.erasures.add(dots)
	for rest := dots; !rest.Empty(); {
		var keys [][]byte
		var last causal.Dot
		err := s.History(keyspace, rest, func(d causal.Dot, entry []byte) bool {
			if isPurgeMarker(entry) {
				return true
			}
			s.history.removedBytes.Add(int64(len(entry)))
			keys = append(keys, record.AppendHistoryKey(nil, keyspace, d))
			last = d
			return len(keys) < trimBatchEntries
		})
		if err == nil && len(keys) > 0 {
			err = engine.DeleteKeys(storeEngine{s}, keys)
		}
		if err != nil || len(keys) < trimBatchEntries {
			return err
		}
		rest = rest.Unseen(causal.Context{}.With(last))
	}
	return nil
}
