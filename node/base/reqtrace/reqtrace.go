// Package reqtrace records where a request has spent its time, for the log line of a slow request. The [Trace]
// travels in the request's context.
package reqtrace

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"
)

// IsSlow reports whether a request has come close to failing under the default timeout.
func IsSlow(duration, requestTimeout time.Duration) bool { return duration > requestTimeout/2 }

// Trace belongs to one request, or to work that several requests wait for. It is safe for concurrent use, and a nil
// Trace records nothing.
type Trace struct {
	// waiters also get the resolver calls.
	waiters []*Trace
	mu      struct {
		sync.Mutex
		resolverCalls int
		resolverTime  time.Duration
		forwardedTo   string
		forwardID     uint64
	}
}

// Context is a context that carries a Trace. Another context can contain it, which needs no allocation.
type Context struct {
	context.Context
	Trace Trace
}

type traceKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	if _, ok := key.(traceKey); ok {
		return &c.Trace
	}
	return c.Context.Value(key)
}

// From returns the Trace that ctx carries, or nil.
func From(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// AddWaiter makes the resolver calls of t count for another Trace too. It must precede all other use of t.
func (t *Trace) AddWaiter(waiter *Trace) {
	// The lines of a batch have the same Trace.
	if waiter != nil && !slices.Contains(t.waiters, waiter) {
		t.waiters = append(t.waiters, waiter)
	}
}

// AddResolverCall records a call that has ended.
func (t *Trace) AddResolverCall(duration time.Duration) {
	if t == nil {
		return
	}
	for _, waiter := range t.waiters {
		waiter.AddResolverCall(duration)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.resolverCalls++
	t.mu.resolverTime += duration
}

// SetForwardedTo records the node that has coordinated a write. That node has a Trace of its own, and knows the
// write by id, because messages between nodes have no request ID.
func (t *Trace) SetForwardedTo(node string, id uint64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.forwardedTo = node
	t.mu.forwardID = id
}

// FormatForwardID returns the ID of a forwarded write as both nodes log it. Readers of JSON would round a number.
func FormatForwardID(id uint64) string { return strconv.FormatUint(id, 16) }

// LogAttrs returns what has been recorded so far.
func (t *Trace) LogAttrs() []slog.Attr {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	attrs := []slog.Attr{slog.Duration("resolver_time", t.mu.resolverTime), slog.Int("resolver_calls", t.mu.resolverCalls)}
	if t.mu.forwardedTo != "" {
		attrs = append(attrs, slog.String("forwarded_to", t.mu.forwardedTo), slog.String("forward_id", FormatForwardID(t.mu.forwardID)))
	}
	return attrs
}
