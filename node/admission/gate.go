// Package admission implements admission control for requests. A [Gate] limits the running and
// queued requests, and a [Budget] limits their memory. Excess requests are rejected immediately,
// which keeps latency and memory bounded under overload.
package admission

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Errors of Gate.Enter. The request has not been started.
var (
	// ErrFull means that the queue is full.
	ErrFull = errors.New("admission: the queue is full")
	// ErrQueueTimeout means that the request timed out in the queue.
	ErrQueueTimeout = errors.New("admission: timed out waiting for a slot")
)

// Options of a Gate.
type Options struct {
	// Work is the number of slots for running requests, at least 1. Queue is the maximum number of
	// waiting requests.
	Work, Queue int
	// Patience is the queue timeout, after which the client should try another node.
	Patience time.Duration
}

// Gate admits requests in arrival order. It is safe for concurrent use.
//
// Deprecated: A node no longer uses it, because it cannot share the slots among users.
type Gate struct {
	opts    Options
	slots   chan struct{}
	waiting atomic.Int64
}

// New returns a Gate with all slots free.
func New(o Options) *Gate {
	o.Work = max(1, o.Work)
	return &Gate{opts: o, slots: make(chan struct{}, o.Work)}
}

// Enter acquires a slot, which the caller must release with Leave. It returns ErrFull immediately
// if the queue is full, and ErrQueueTimeout if Patience elapses or ctx ends first.
func (g *Gate) Enter(ctx context.Context) error {
	if ctx.Err() != nil {
		return ErrQueueTimeout
	}
	select {
	case g.slots <- struct{}{}:
		return nil
	default:
	}
	defer g.waiting.Add(-1)
	if g.waiting.Add(1) > int64(g.opts.Queue) {
		return ErrFull
	}
	timeout := time.NewTimer(g.opts.Patience)
	defer timeout.Stop()
	select {
	case g.slots <- struct{}{}:
		if ctx.Err() != nil {
			g.Leave()
			return ErrQueueTimeout
		}
		return nil
	case <-timeout.C:
		return ErrQueueTimeout
	case <-ctx.Done():
		return ErrQueueTimeout
	}
}

// Leave releases a slot.
func (g *Gate) Leave() { <-g.slots }

// Full reports whether Enter would return ErrFull.
func (g *Gate) Full() bool {
	return len(g.slots) == cap(g.slots) && g.waiting.Load() >= int64(g.opts.Queue)
}

// Load returns the number of running and of waiting requests.
func (g *Gate) Load() (work, waiting int) { return len(g.slots), int(g.waiting.Load()) }

// Budget limits a total number of bytes. It is safe for concurrent use.
//
// Deprecated: A node no longer uses it, because it cannot share memory fairly among users.
type Budget struct {
	limit int64
	taken atomic.Int64
}

// NewBudget returns a Budget of limit bytes.
func NewBudget(limit int64) *Budget { return &Budget{limit: limit} }

// Take reserves n bytes, and reports whether they were available.
func (b *Budget) Take(n int64) bool {
	for {
		have := b.taken.Load()
		if n > b.limit-have {
			return false
		}
		if b.taken.CompareAndSwap(have, have+n) {
			return true
		}
	}
}

// Release releases n bytes.
func (b *Budget) Release(n int64) { b.taken.Add(-n) }

// Taken returns the number of reserved bytes.
func (b *Budget) Taken() int64 { return b.taken.Load() }
