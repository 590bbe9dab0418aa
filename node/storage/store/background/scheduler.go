// Package background adapts pebble's flushes and compactions to the store: their scheduling, file
// system and logging.
package background

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Scheduler starts compactions within pebble's concurrency limit, until the store fails. Pebble's
// own scheduler would retry a failing compaction forever without a pause. It is safe for concurrent
// use.
type Scheduler struct {
	// RetryDelay, if set, returns how long to wait after a compaction before the next one may start.
	RetryDelay func() time.Duration

	failed func() error
	// unregistered is closed by Unregister, to interrupt a wait for RetryDelay.
	unregistered chan struct{}
	// db is set before any other call.
	db pebble.DBForCompaction
	// turn serializes calls of grant.
	turn sync.Mutex
	// grants tracks the goroutines that run grant. None is started once mu.closed is set.
	grants sync.WaitGroup
	mu     struct {
		sync.Mutex
		running int
		closed  bool
		paused  bool
	}
}

// NewScheduler returns a Scheduler for one database. failed must return the error that stopped the
// store, or nil while the store is working.
func NewScheduler(failed func() error) *Scheduler {
	return &Scheduler{failed: failed, unregistered: make(chan struct{})}
}

// Pause prevents new compactions until Resume.
func (s *Scheduler) Pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.paused = true
}

// Resume starts the compactions that have been waiting. The database must be open.
func (s *Scheduler) Resume() {
	s.mu.Lock()
	s.mu.paused = false
	s.mu.Unlock()
	s.grant()
}

// Register implements pebble.CompactionScheduler.
func (s *Scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

// Unregister implements pebble.CompactionScheduler.
func (s *Scheduler) Unregister() {
	s.mu.Lock()
	if !s.mu.closed {
		close(s.unregistered)
	}
	s.mu.closed = true
	s.mu.Unlock()
	s.grants.Wait()
	s.turn.Lock() // wait for a call of grant from Done to finish
	defer s.turn.Unlock()
}

// TrySchedule implements pebble.CompactionScheduler.
func (s *Scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.allowed() {
		return false, nil
	}
	s.mu.running++
	return true, s
}

// allowed reports whether another compaction may start. The caller must hold mu.
func (s *Scheduler) allowed() bool {
	return !s.mu.closed && !s.mu.paused && s.failed() == nil && s.db.GetAllowedWithoutPermission() > s.mu.running
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. Pebble calls it with locks
// held, so compactions are started from another goroutine.
func (s *Scheduler) UpdateGetAllowedWithoutPermission() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.allowed() {
		s.grants.Go(s.grant)
	}
}

// grant starts waiting compactions. It counts each only after it has started. If it reserved a slot
// and then did not use it, a compaction that was refused meanwhile would never be retried.
func (s *Scheduler) grant() {
	s.turn.Lock()
	defer s.turn.Unlock()
	for {
		s.mu.Lock()
		allowed := s.allowed()
		s.mu.Unlock()
		if !allowed {
			return
		}
		if waiting, _ := s.db.GetWaitingCompaction(); !waiting || !s.db.Schedule(s) {
			return
		}
		s.count(1)
	}
}

func (s *Scheduler) count(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.running += n
}

// Done implements pebble.CompactionGrantHandle.
func (s *Scheduler) Done() {
	if s.RetryDelay != nil {
		select {
		case <-time.After(s.RetryDelay()):
		case <-s.unregistered:
		}
	}
	s.count(-1)
	s.grant()
}

// Started implements pebble.CompactionGrantHandle.
func (*Scheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (*Scheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (*Scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
