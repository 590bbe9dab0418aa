// Package hang notices disk operations that do not return.
package hang

import (
	"sync"
	"sync/atomic"
	"time"
)

// After is how long an operation may take before it is overdue.
const After = time.Second

// ticks is the resolution of a Watch: the number of times that its timer fires in After.
const ticks = 10

// Watch times the operations of one kind. The zero value is ready to use, and is safe for concurrent use.
//
// It counts the ticks of a timer, which runs only during operations. Readings of a clock would take a jump of
// that clock, or a pause of the process, for a slow disk.
type Watch struct {
	// OnOverdue, if set, is called when an operation becomes overdue. It must not block.
	OnOverdue func()
	// IsExcused, if set, reports whether operations are waiting for something other than the disk. That time
	// does not count. It must not block.
	IsExcused func() bool

	// overdue counts the unfinished operations that have left mu.recent. It changes only under mu.
	overdue atomic.Int64
	mu      struct {
		sync.Mutex
		now Tick
		// recent counts the unfinished operations that are not overdue, by their first tick modulo ticks.
		recent    [ticks]int64
		isTicking bool
	}
}

// Tick is the time at which an operation has begun.
type Tick uint64

// Begin records the start of an operation. The caller must pass the result to End.
func (w *Watch) Begin() Tick {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.recent[w.mu.now%ticks]++
	if !w.mu.isTicking {
		w.mu.isTicking = true
		time.AfterFunc(After/ticks, w.tick)
	}
	return w.mu.now
}

// End records the end of an operation, and reports whether it was in time.
func (w *Watch) End(began Tick) (inTime bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.now-began >= ticks {
		w.overdue.Add(-1)
		return false
	}
	w.mu.recent[began%ticks]--
	return true
}

// Hangs reports whether an unfinished operation is overdue. Other operations may succeed meanwhile, as reads
// from the page cache do.
func (w *Watch) Hangs() bool { return w.overdue.Load() > 0 }

func (w *Watch) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.IsExcused == nil || !w.IsExcused() {
		w.mu.now++
		oldest := &w.mu.recent[w.mu.now%ticks]
		w.overdue.Add(*oldest)
		if *oldest > 0 && w.OnOverdue != nil {
			w.OnOverdue()
		}
		*oldest = 0
	}
	w.mu.isTicking = w.mu.recent != [ticks]int64{}
	if w.mu.isTicking {
		time.AfterFunc(After/ticks, w.tick)
	}
}
