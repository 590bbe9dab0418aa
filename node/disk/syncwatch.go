package disk

import (
	"sync"
	"time"
)

// SyncWatch detects stalled disk syncs. The zero value is ready to use.
//
// Deprecated: The store times its disk by itself; see its method Hung.
type SyncWatch struct {
	// mu.since is when the disk last made progress: the time of the last End, or of a later Begin if
	// no sync was pending then.
	mu struct {
		sync.Mutex
		waiting int
		since   time.Time
	}
}

// Begin records the start of a wait for a sync.
func (w *SyncWatch) Begin(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.waiting == 0 {
		w.mu.since = now
	}
	w.mu.waiting++
}

// End records the end of a wait.
func (w *SyncWatch) End(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.waiting--
	w.mu.since = now
}

// Stalled reports whether there are waiters and none has finished for longer than after.
func (w *SyncWatch) Stalled(now time.Time, after time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.waiting > 0 && now.Sub(w.mu.since) > after
}
