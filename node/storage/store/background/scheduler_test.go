package background

import (
	"errors"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// fakeDB implements the part of a pebble database that a scheduler uses.
type fakeDB struct {
	mu struct {
		sync.Mutex
		allowed, waiting int
		started          chan pebble.CompactionGrantHandle
	}
}

func (d *fakeDB) GetAllowedWithoutPermission() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.allowed
}

func (d *fakeDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.waiting > 0, pebble.WaitingCompaction{}
}

func (d *fakeDB) Schedule(h pebble.CompactionGrantHandle) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.waiting == 0 {
		return false
	}
	d.mu.waiting--
	d.mu.started <- h
	return true
}

func (d *fakeDB) set(allowed, waiting int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.allowed, d.mu.waiting = allowed, waiting
}

func newTestScheduler(failed func() error) (*Scheduler, *fakeDB) {
	d := &fakeDB{}
	d.mu.started = make(chan pebble.CompactionGrantHandle, 9)
	s := NewScheduler(failed)
	s.Register(1, d)
	return s, d
}

func healthy() error { return nil }

func (d *fakeDB) wantStarted(t *testing.T, n int) {
	t.Helper()
	if len(d.mu.started) != n {
		t.Errorf("got %d queued compactions started, want %d", len(d.mu.started), n)
	}
}

func TestWaitingCompactionsStart(t *testing.T) {
	s, d := newTestScheduler(healthy)
	d.set(1, 0)
	ok, handle := s.TrySchedule()
	if !ok {
		t.Fatal("the first compaction was not scheduled")
	}
	if ok, _ := s.TrySchedule(); ok {
		t.Fatal("a second compaction was scheduled with a limit of 1")
	}
	d.set(1, 3)
	s.UpdateGetAllowedWithoutPermission()
	s.grants.Wait()
	d.wantStarted(t, 0)
	handle.Done()
	d.wantStarted(t, 1)
	d.set(2, 2)
	s.UpdateGetAllowedWithoutPermission()
	s.grants.Wait()
	d.wantStarted(t, 2)
	(<-d.mu.started).Done()
	d.wantStarted(t, 2) // the finished compaction freed a slot for the last one
	s.Unregister()
	d.set(9, 9)
	if ok, _ := s.TrySchedule(); ok {
		t.Error("a compaction was scheduled after Unregister")
	}
	(<-d.mu.started).Done()
	s.UpdateGetAllowedWithoutPermission()
	s.grants.Wait()
	d.wantStarted(t, 1)
}

func TestNoCompactionStartsAfterFailure(t *testing.T) {
	var err error
	s, d := newTestScheduler(func() error { return err })
	d.set(1, 0)
	_, handle := s.TrySchedule()
	err = errors.New("bad table")
	d.set(9, 9)
	handle.Done()
	s.UpdateGetAllowedWithoutPermission()
	s.grants.Wait()
	d.wantStarted(t, 0)
	if ok, _ := s.TrySchedule(); ok {
		t.Error("a compaction was scheduled after the failure")
	}
}
