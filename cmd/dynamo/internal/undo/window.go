package undo

import (
	"sync"
	"time"
)

const (
	// workers is the number of keys in progress at the start. Only an overload lowers it further.
	workers = 8
	// maxWorkers is also the number of redos that a node takes.
	maxWorkers = 64
)

// window limits the keys in progress. Between distant nodes, a key mostly waits for the network, so more keys at once
// take no longer, and the window grows. Busy nodes get slower with each further key, and the window shrinks.
type window struct {
	// changed.L guards the other fields.
	changed       *sync.Cond
	size, running int
	// fastest has the shortest time for each outcome, because a key that changes takes many more round trips.
	fastest map[string]time.Duration
}

func newWindow() *window {
	return &window{changed: sync.NewCond(new(sync.Mutex)), size: workers, fastest: make(map[string]time.Duration)}
}

// enter waits until another key may start.
func (w *window) enter() {
	w.changed.L.Lock()
	defer w.changed.L.Unlock()
	for w.running >= w.size {
		w.changed.Wait()
	}
	w.running++
}

// leave records that a key is done.
func (w *window) leave(outcome string, took time.Duration) {
	w.changed.L.Lock()
	defer w.changed.L.Unlock()
	if fastest, ok := w.fastest[outcome]; !ok || took < fastest {
		w.fastest[outcome] = took
	}
	isPrompt := took <= 2*w.fastest[outcome]
	if isPrompt || w.size < workers {
		w.size = min(w.size+1, maxWorkers)
	} else {
		w.size = max(w.size-1, workers)
	}
	w.running--
	w.changed.Signal()
}

// halve records that a node has refused a request as overloaded.
func (w *window) halve() {
	w.changed.L.Lock()
	defer w.changed.L.Unlock()
	w.size = max(w.size/2, 1)
}
