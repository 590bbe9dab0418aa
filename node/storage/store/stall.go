package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/concurrent"
	"dynamo/node/storage/store/internal/hang"
)

// ErrStalled is wrapped by a *StallError.
var ErrStalled = errors.New("store: the disk does not keep up")

// StallError is returned by writes and by [Store.Stalled] while the disk cannot keep up. Nothing was
// written.
type StallError struct{ Reason string }

// Error implements error.
func (e *StallError) Error() string { return ErrStalled.Error() + ": " + e.Reason }

// Unwrap returns ErrStalled.
func (e *StallError) Unwrap() error { return ErrStalled }

const (
	// stallAfter is how long writes may make no progress before the disk counts as stalled.
	stallAfter = hang.After
	// pebbleLimitFactor puts pebble's stall thresholds above ours. Pebble stalls a write with locks
	// held and ignores its deadline, which would block other operations too.
	pebbleLimitFactor = 2
	// minPebbleLimitBytes is the minimum total memtable size at which pebble itself stalls writes.
	// With small memtables, pebbleLimitFactor alone leaves too little room for metadata and modules,
	// which are still written while the store stalls other writes.
	minPebbleLimitBytes = 256 << 20
	// pressureInterval is how often the database is checked while it is near its limits.
	pressureInterval = 20 * time.Millisecond
)

// pressure is the state of write stalls. Writes wait here, without locks, while the journal, flushes
// or compactions are behind.
type pressure struct {
	// wake requests a check.
	wake concurrent.Signal
	high atomic.Bool
	// appliedBytes is the total size of the batches applied to pebble.
	appliedBytes atomic.Uint64
	mu           struct {
		sync.Mutex
		// since and reason describe the current stall. over is closed when it ends, and is nil if
		// there is none.
		since  time.Time
		reason string
		over   chan struct{}
	}
}

func (p *pressure) changed() {
	p.wake.Notify()
}

// applied accounts for a batch applied to pebble, and requests a check for a write stall after every
// eighth of a memtable. With its write-ahead log disabled, pebble reports no event when a memtable is
// full.
func (p *pressure) applied(bytes, memTableBytes uint64) {
	step := memTableBytes / 8
	if total := p.appliedBytes.Add(bytes); total/step != (total-bytes)/step {
		p.changed()
	}
}

// admit waits for the end of a write stall. It returns ErrStalled when ctx ends or the stall has
// lasted for stallAfter, so that another node can take the write. It returns ErrDiskFull while the
// journal waits for space.
func (s *Store) admit(ctx context.Context) error {
	if err := s.space.checkBlocked(); err != nil {
		return err
	}
	s.space.awaitReclaim(ctx)
	if !s.pressure.high.Load() {
		s.history.enforceLimit()
		return nil
	}
	s.pressure.mu.Lock()
	over, since := s.pressure.mu.over, s.pressure.mu.since
	s.pressure.mu.Unlock()
	if over == nil {
		return nil
	}
	timeout := time.NewTimer(stallAfter - s.now().Sub(since))
	defer timeout.Stop()
	select {
	case <-over:
		return nil
	case <-s.closing.begun:
		return ErrClosed
	case <-s.failed.ch:
		return s.failure()
	case <-timeout.C:
	case <-ctx.Done():
	}
	return s.stallError()
}

// stallError returns a *StallError during a write stall, and nil otherwise.
func (s *Store) stallError() error {
	s.pressure.mu.Lock()
	defer s.pressure.mu.Unlock()
	if s.pressure.mu.over == nil {
		return nil
	}
	return &StallError{"write stall: waiting for compaction, " + s.pressure.mu.reason}
}

// Stalled returns ErrStalled if writes have made no progress for stallAfter, because of a write stall or
// a disk that hangs.
func (s *Store) Stalled() error {
	if s.pressure.high.Load() {
		s.pressure.mu.Lock()
		long := s.pressure.mu.over != nil && s.now().Sub(s.pressure.mu.since) > stallAfter
		s.pressure.mu.Unlock()
		if long {
			return s.stallError()
		}
	}
	return s.Hung()
}

// watchPressure starts and ends write stalls. It checks on request, and periodically near the
// limits.
func (s *Store) watchPressure() {
	for near := false; ; {
		var again <-chan time.Time
		if near {
			again = time.After(pressureInterval)
		}
		select {
		case <-s.closing.begun:
			return
		case <-s.failed.ch:
			return
		case <-s.pressure.wake:
		case <-again:
		}
		near = s.checkPressure(s.db.Metrics())
	}
}

// checkPressure starts or ends a stall, and reports whether the database is near its limits.
func (s *Store) checkPressure(m *pebble.Metrics) (near bool) {
	memory := memTableCount * s.memTable
	reason := s.backlog()
	switch {
	case m.MemTable.Size >= memory:
		reason = fmt.Sprintf("%d MiB are not flushed yet", m.MemTable.Size>>20)
	case m.Levels[0].Sublevels >= maxSublevels:
		reason = fmt.Sprintf("level 0 has %d sublevels", m.Levels[0].Sublevels)
	}
	if reason == "" {
		s.endStall()
		return m.MemTable.Size+s.memTable >= memory || m.Levels[0].Sublevels+1 >= maxSublevels
	}
	s.pressure.mu.Lock()
	defer s.pressure.mu.Unlock()
	s.pressure.mu.reason = reason
	if s.pressure.mu.over == nil {
		s.pressure.mu.over, s.pressure.mu.since = make(chan struct{}), s.now()
		s.pressure.high.Store(true)
		s.counts.writeStalls.Add(1)
		s.log.Warn("write stall: waiting for compaction", "dir", s.dir, "reason", reason)
	}
	return true
}

// endStall lets waiting writes continue.
func (s *Store) endStall() {
	s.pressure.mu.Lock()
	defer s.pressure.mu.Unlock()
	if s.pressure.mu.over == nil {
		return
	}
	close(s.pressure.mu.over)
	s.pressure.mu.over = nil
	s.pressure.high.Store(false)
	s.log.Warn("the write stall is over", "dir", s.dir, "took", s.now().Sub(s.pressure.mu.since))
}
