package calls

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/problem"
)

const (
	// drainTimeout is how long Close waits for running requests.
	drainTimeout = 3 * time.Second
	// maxIdleWorkers is the maximum number of goroutines that Spawn keeps for reuse.
	maxIdleWorkers = 256
)

// WorkGroup counts the requests of a Coordinator and the work that outlives them, so that Close can wait
// for both. Unlike a concurrent.Group, it closes in two phases. It is safe for concurrent use.
type WorkGroup struct {
	ctx    context.Context
	cancel context.CancelFunc

	// No request begins once closing is set, and no background work once Closed is set. In between,
	// the running requests may still start the work that they need to finish.
	mu struct {
		sync.Mutex
		closing, closed bool
	}
	running sync.WaitGroup

	// jobs passes a function to an idle worker.
	jobs        chan func()
	idleWorkers atomic.Int64
	workers     sync.WaitGroup
}

// NewWorkGroup returns a group that the caller must close.
func NewWorkGroup() *WorkGroup {
	g := &WorkGroup{jobs: make(chan func())}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// AddRequest registers a request, which must call Done. It reports false once Close has been called.
func (g *WorkGroup) AddRequest() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closing {
		return false
	}
	g.running.Add(1)
	return true
}

// AddBackground registers background work, which must call Done. It reports false once Close has stopped
// waiting for requests.
func (g *WorkGroup) AddBackground() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return false
	}
	g.running.Add(1)
	return true
}

// Done ends a request or background work.
func (g *WorkGroup) Done() { g.running.Done() }

// Spawn runs f in the background. It reports false, and does not run f, if AddBackground would.
func (g *WorkGroup) Spawn(f func()) bool {
	if !g.AddBackground() {
		return false
	}
	job := func() {
		defer g.Done()
		f()
	}
	select {
	case g.jobs <- job:
	default:
		g.workers.Go(func() { g.runWorker(job) })
	}
	return true
}

// runWorker runs a job and waits for further ones. Reusing the goroutine saves growing a new stack.
func (g *WorkGroup) runWorker(job func()) {
	for {
		job()
		if g.idleWorkers.Add(1) > maxIdleWorkers {
			g.idleWorkers.Add(-1)
			return
		}
		select {
		case job = <-g.jobs:
			g.idleWorkers.Add(-1)
		case <-g.ctx.Done():
			return
		}
	}
}

// Close rejects new requests, and waits up to drainTimeout for all work to end. It then cancels the rest,
// and waits for that too.
func (g *WorkGroup) Close() {
	g.mu.Lock()
	g.mu.closing = true
	g.mu.Unlock()

	drained := make(chan struct{})
	var waiter sync.WaitGroup
	waiter.Go(func() {
		g.running.Wait()
		close(drained)
	})
	timeout := time.NewTimer(drainTimeout)
	defer timeout.Stop()
	select {
	case <-drained:
	case <-timeout.C:
	}

	g.mu.Lock()
	g.mu.closed = true
	g.mu.Unlock()
	g.cancel()
	waiter.Wait()
	g.running.Wait() // work may have started between the end of the first wait and closed
	g.workers.Wait()
}

// Context returns the parent context of work that outlives its request. Close cancels it.
func (g *WorkGroup) Context() context.Context { return g.ctx }

// Stopping returns the error for work that cannot start because of Close.
func Stopping() *problem.Error {
	return &problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true}
}
