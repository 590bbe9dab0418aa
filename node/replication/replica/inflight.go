package replica

import (
	"context"
	"fmt"
	"sync"
)

// InflightTracker tracks running requests that hold objects in memory. Garbage collection must wait
// for older requests, or one of them could restore a deleted value after its tombstone is gone.
//
// It works like a grace period of read-copy-update. Each request belongs to the generation in which
// it began. A barrier starts a new generation and waits for the older ones to drain. A registered request
// is called a flight.
//
// Example: n1 reads the value x in generation 5, and its read repair is delayed. A client deletes x, and
// garbage collection begins. The barrier on n1 starts generation 6, and waits until the repair has been sent
// or dropped. If the message is still in the network, it carries generation 5, and the receiver's fence
// rejects it.
type InflightTracker struct {
	// open counts the requests of each generation that has any. drained is closed and replaced when
	// a generation drains.
	mu struct {
		sync.Mutex
		generation uint64
		open       map[uint64]int
		drained    chan struct{}
		// awaited is set while a barrier waits for drained.
		awaited bool
	}
}

// NewInflightTracker returns a tracker that starts at generation first, which should exceed all
// generations that this node used before its restart. The time at which its store was opened, in
// microseconds, satisfies that, unless the disk is new and the clock was set back; see [Fenced].
func NewInflightTracker(first uint64) *InflightTracker {
	f := &InflightTracker{}
	f.mu.generation = max(first, 1)
	f.mu.open = make(map[uint64]int)
	f.mu.drained = make(chan struct{})
	return f
}

// Begin registers a request before it reads or receives an object. Pass the result to End.
func (f *InflightTracker) Begin() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.open[f.mu.generation]++
	return f.mu.generation
}

// Extend registers work that continues a request of the given generation, and returns the
// generation to pass to End. If the given one has drained or is unknown (0), the work joins the
// oldest open generation after it.
//
// Recurring work must pass its real generation. Overlapping calls of Extend(0) would keep the
// oldest generation open, and barriers would never finish.
func (f *InflightTracker) Extend(generation uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.open[generation] == 0 {
		oldest := f.mu.generation
		for g := range f.mu.open {
			if g > generation {
				oldest = min(oldest, g)
			}
		}
		generation = oldest
	}
	f.mu.open[generation]++
	return generation
}

// End unregisters a request.
func (f *InflightTracker) End(generation uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.open[generation]--
	if f.mu.open[generation] > 0 {
		return
	}
	delete(f.mu.open, generation)
	if f.mu.awaited {
		f.mu.awaited = false
		close(f.mu.drained)
		f.mu.drained = make(chan struct{})
	}
}

// Barrier starts a new generation, waits for all requests of older ones, and returns the new one.
func (f *InflightTracker) Barrier(ctx context.Context) (uint64, error) {
	f.mu.Lock()
	f.mu.generation++
	next := f.mu.generation
	f.mu.Unlock()
	for {
		old, drained := f.hasOlder(next)
		if !old {
			return next, nil
		}
		select {
		case <-drained:
		case <-ctx.Done():
			return 0, fmt.Errorf("replica: requests of an earlier generation are still in progress: %w", context.Cause(ctx))
		}
	}
}

// hasOlder reports whether a generation before next has requests. If so, it returns a channel that is
// closed when any generation drains.
func (f *InflightTracker) hasOlder(next uint64) (bool, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for g := range f.mu.open {
		if g < next {
			f.mu.awaited = true
			return true, f.mu.drained
		}
	}
	return false, nil
}

// RaiseGeneration sets the generation of new requests to at least g, after a peer has seen that
// generation from this node. It ignores a generation that no node can have reached.
func (f *InflightTracker) RaiseGeneration(g uint64) {
	if g >= maxGeneration {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.generation = max(f.mu.generation, g)
}

// fence holds the minimum request generation (see InflightTracker) that this node accepts from each
// peer. Garbage collection raises it, so that delayed messages cannot restore deleted values.
type fence struct {
	mu struct {
		sync.Mutex
		minimum map[string]uint64
	}
}

func (f *fence) raise(node string, g uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.minimum == nil {
		f.mu.minimum = make(map[string]uint64)
	}
	f.mu.minimum[node] = max(f.mu.minimum[node], g)
}

// passes returns the minimum generation for a node, and whether g reaches it.
func (f *fence) passes(node string, g uint64) (uint64, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	minimum := f.mu.minimum[node]
	return minimum, g >= minimum
}
