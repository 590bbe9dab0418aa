package store

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/jobs"
	"dynamo/node/storage/disk"
)

const (
	// backgroundTimeout is how long flushes and compactions may fail before the store does. Pebble
	// itself retries forever.
	backgroundTimeout = time.Minute
	// After immediateRetries consecutive failures, retries back off up to maxRetryDelay.
	immediateRetries = 3
	maxRetryDelay    = time.Second
)

// failures counts consecutive failures of flushes and compactions.
type failures struct {
	sync.Mutex
	consecutive uint64
	// timeout expires backgroundTimeout after the first failure. It uses a timer because the node's
	// clock may jump.
	timeout context.Context
	cancel  context.CancelFunc
}

// add counts a failure and reports whether the timeout has expired.
func (f *failures) add() (consecutive uint64, expired bool) {
	f.Lock()
	defer f.Unlock()
	if f.consecutive == 0 {
		f.timeout, f.cancel = context.WithTimeout(context.Background(), backgroundTimeout)
	}
	f.consecutive++
	return f.consecutive, f.timeout.Err() != nil
}

// any reports whether the last flush or compaction has failed.
func (f *failures) any() bool {
	f.Lock()
	defer f.Unlock()
	return f.consecutive > 0
}

func (f *failures) clear() {
	f.Lock()
	defer f.Unlock()
	if f.consecutive > 0 {
		f.consecutive = 0
		f.cancel()
	}
}

func (s *Store) backgroundError(err error) {
	s.counts.backgroundErrors.Add(1)
	n, expired := s.failures.add()
	if isPowerOfTwo := n&(n-1) == 0; isPowerOfTwo { // log less and less often
		s.log.Error("flush or compaction failed; retrying", "dir", s.dir, "in_a_row", n, "err", err)
	}
	switch {
	case pebble.ExtractDataCorruptionInfo(err) != nil: // handled by the DataCorruption listener
	case pebble.IsCorruptionError(err):
		s.fileCorrupt("a table", err)
	case expired && !isTransient(err):
		s.fail(fmt.Errorf("flushes and compactions have failed for %s: %w", backgroundTimeout, err)) //nolint:errcheck // later operations return it
	}
}

// isTransient reports whether err is a shortage of space or file descriptors, and not a fault of the
// disk.
func isTransient(err error) bool {
	return disk.TooManyFiles(err) || disk.NoSpace(err)
}

func (s *Store) backgroundEnd(err error) {
	s.pressure.changed()
	if err == nil {
		s.failures.clear()
	}
}

// retryDelay returns the pause before the next flush or compaction. Pebble would retry at once.
func (f *failures) retryDelay() time.Duration {
	f.Lock()
	defer f.Unlock()
	if f.consecutive <= immediateRetries {
		return 0
	}
	return jobs.Backoff{Min: time.Millisecond, Max: maxRetryDelay}.Delay(int(f.consecutive - immediateRetries))
}
