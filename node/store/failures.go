package store

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/disk"
	"dynamo/node/internal/backoff"
)

const (
	// backgroundPatience is for how long flushes and compactions may fail: pebble never gives up.
	backgroundPatience = time.Minute
	// freeFailures is how many of them in a row are tried again at once, longestPause the longest rest before one after that.
	freeFailures = 3
	longestPause = time.Second
)

// failures are those of flushes and compactions since one succeeded.
type failures struct {
	sync.Mutex
	row uint64
	// patience ends backgroundPatience after the first of them: the node's clock may be set meanwhile. forget ends it early.
	patience context.Context
	forget   context.CancelFunc
}

// add counts one more, and reports whether patience with them has ended.
func (f *failures) add() (row uint64, over bool) {
	f.Lock()
	defer f.Unlock()
	if f.row == 0 {
		f.patience, f.forget = context.WithTimeout(context.Background(), backgroundPatience)
	}
	f.row++
	return f.row, f.patience.Err() != nil
}

// any reports whether the last flush or compaction has failed.
func (f *failures) any() bool {
	f.Lock()
	defer f.Unlock()
	return f.row > 0
}

func (f *failures) clear() {
	f.Lock()
	defer f.Unlock()
	if f.row > 0 {
		f.row = 0
		f.forget()
	}
}

func (s *Store) backgroundError(err error) {
	s.counts.backgroundErrors.Add(1)
	n, over := s.failures.add()
	if n&(n-1) == 0 {
		s.log.Error("flush or compaction failed, will be tried again", "dir", s.dir, "in_a_row", n, "err", err)
	}
	switch {
	case pebble.ExtractDataCorruptionInfo(err) != nil: // handled by the DataCorruption listener
	case pebble.IsCorruptionError(err):
		s.fileCorrupt("a table", err)
	case over && !passing(err):
		s.fail(fmt.Errorf("flushes and compactions have failed for %s: %w", backgroundPatience, err)) //nolint:errcheck // what operations answer from now on
	}
}

// passing reports whether an error says nothing of the disk itself: somebody may make room, or close files.
func passing(err error) bool {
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
	if f.row <= freeFailures {
		return 0
	}
	return backoff.Policy{Min: time.Millisecond, Max: longestPause}.Delay(int(f.row - freeFailures))
}
