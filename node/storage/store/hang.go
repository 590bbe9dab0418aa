package store

// This file notices a disk that hangs: a write of the journal or a read of a table has not returned for a second.
// Flushes and compactions may take longer than that on a healthy disk. If they fall behind, writes stall; see
// stall.go.

import (
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/store/internal/hang"
)

// probeName is the file in the data directory that ProbeDisk writes. Nothing reads it.
const probeName = "probe"

// The reasons of a StallError.
const (
	syncsHang = "fsync is stalled"
	readsHang = "a read is stalled"
)

// diskWatch times the writes of the journal and all reads of tables.
type diskWatch struct {
	syncs, reads hang.Watch
	mu           struct {
		sync.Mutex
		// reason is set from the moment at which an operation is overdue until a probe has passed. slow is
		// closed during that time.
		reason string
		slow   chan struct{}
	}
}

func (w *diskWatch) init(waitsForSpace func() bool) {
	w.mu.slow = make(chan struct{})
	w.syncs.IsExcused = waitsForSpace
	w.syncs.OnOverdue = func() { w.markSlow(syncsHang) }
	w.reads.OnOverdue = func() { w.markSlow(readsHang) }
}

func (w *diskWatch) markSlow(reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.reason == "" {
		close(w.mu.slow)
	}
	w.mu.reason = reason
}

// markFast undoes markSlow, unless an operation is still overdue.
func (w *diskWatch) markFast() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.reason != "" && !w.syncs.Hangs() && !w.reads.Hangs() {
		w.mu.reason = ""
		w.mu.slow = make(chan struct{})
	}
}

// Hung returns a *StallError while a disk operation has been running for more than a second. It never blocks.
func (s *Store) Hung() error {
	switch {
	case s.watch.reads.Hangs():
		return &StallError{readsHang}
	case s.watch.syncs.Hangs():
		return &StallError{syncsHang}
	}
	return nil
}

// Slow is like Hung, but keeps returning its error until ProbeDisk finds the disk fast again. A disk on which each
// sync takes two seconds hangs only half of the time, but is always slow.
func (s *Store) Slow() error {
	s.watch.mu.Lock()
	defer s.watch.mu.Unlock()
	if s.watch.mu.reason == "" {
		return nil
	}
	return &StallError{s.watch.mu.reason}
}

// BecomesSlow returns a channel that is closed once Slow returns an error.
func (s *Store) BecomesSlow() <-chan struct{} {
	s.watch.mu.Lock()
	defer s.watch.mu.Unlock()
	return s.watch.mu.slow
}

// ProbeDisk times a small write and its sync, so that a store without writes also notices that its disk hangs, or has
// recovered.
func (s *Store) ProbeDisk() {
	if s.enter() != nil {
		return
	}
	defer s.exit()
	began := s.watch.syncs.Begin()
	_ = s.syncProbeFile() // only its duration matters: the journal finds out whether the disk is full or has failed
	if s.watch.syncs.End(began) {
		s.watch.markFast()
	}
}

func (s *Store) syncProbeFile() error {
	f, err := s.fs.OpenReadWrite(s.fs.PathJoin(s.dir, probeName), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{'\n'}, 0)
	return errors.Join(err, f.SyncData(), f.Close())
}
