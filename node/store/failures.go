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
	case inHistory(pebble.ExtractDataCorruptionInfo(err)): // the trimming job discards the table
	case pebble.IsCorruptionError(err):
		s.impassable(err)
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

// pauseAfterFailures waits before a flush or a compaction writes, the longer the more have failed in a row.
func (s *Store) pauseAfterFailures() {
	s.failures.Lock()
	n := s.failures.row
	s.failures.Unlock()
	if n > freeFailures {
		time.Sleep(backoff.Policy{Min: time.Millisecond, Max: longestPause}.Delay(int(n - freeFailures)))
	}
}

// impassablePatience is how often a corrupt file may be met by what has to read all of it: twice is neither the memory nor
// the cable.
const impassablePatience = 2

// impassable is told of a flush, a compaction or a check of the trees that met a corrupt file. It will fail for ever: reads get
// slower and writes stall, or this replica cannot be compared with others. Only a new database heals that, and the store
// says so while the rest still works.
func (s *Store) impassable(cause error) {
	path := "a table"
	if i := pebble.ExtractDataCorruptionInfo(cause); i != nil {
		path, cause = i.Path, i.Details
	}
	s.broken.Lock()
	s.broken.byPath[path]++
	n := s.broken.byPath[path]
	s.broken.Unlock()
	if n != impassablePatience {
		return
	}
	err := fmt.Errorf("%s is corrupt and cannot be read whole: %w", path, cause)
	if markErr := s.markUnusable(err); markErr != nil {
		s.log.Error("the database cannot be marked as unusable", "dir", s.dir, "err", markErr)
	}
	s.fail(&UnusableError{Dir: dbDir(s.fs, s.dir), Err: err}) //nolint:errcheck // what operations answer from now on
}
