package undo

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

const (
	// maxJobs bounds the redos that a node runs at once. Between distant nodes, most of them wait for the network.
	maxJobs = 64
	// maxReplays bounds those among them that hold the history of their key.
	maxReplays = 16
	jobTimeout = 30 * time.Minute
	// resultLifetime is how long the result of a job waits for the retry of its request, which may try
	// other nodes first.
	resultLifetime = 2 * time.Minute
)

// jobID is equal for the requests that may share a redo.
type jobID struct {
	keyspace uint64
	key      string
	options  coordinator.Options
	// epoch is that of the active resolver.
	epoch   uint64
	version int
	sinceMs uint64
	dryRun  bool
}

// job is one redo. result or err is set before done is closed. A request closes taken when it has
// received them.
type job struct {
	result      schema.Correction
	err         error
	done, taken chan struct{}
}

// jobs lets a redo outlive its request.
type jobs struct {
	spawn func(func(context.Context)) bool
	mu    struct {
		sync.Mutex
		// byID has the running jobs, and those whose results no request has taken.
		byID    map[jobID]*job
		running int
	}
}

func (js *jobs) init(spawn func(func(context.Context)) bool) {
	js.spawn, js.mu.byID = spawn, make(map[jobID]*job)
}

// run starts or joins the job with an id, and waits for it until ctx ends.
func (js *jobs) run(ctx context.Context, id jobID, work func(context.Context) (schema.Correction, error)) (schema.Correction, error) {
	j, err := js.start(id, work)
	if err != nil {
		return schema.Correction{}, err
	}
	select {
	case <-j.done:
		js.remove(id, j)
		return j.result, j.err
	case <-ctx.Done():
		return schema.Correction{}, &problem.Error{Code: problem.NotReady, Detail: problem.RedoRunningDetail, Retryable: true, MaybeStored: !id.dryRun}
	}
}

func (js *jobs) start(id jobID, work func(context.Context) (schema.Correction, error)) (*job, error) {
	js.mu.Lock()
	defer js.mu.Unlock()
	if j := js.mu.byID[id]; j != nil {
		return j, nil
	}
	if js.mu.running >= maxJobs {
		return nil, retryable(problem.Overloaded, fmt.Sprintf("this node is already running %d redos", maxJobs))
	}
	j := &job{done: make(chan struct{}), taken: make(chan struct{})}
	started := js.spawn(func(ctx context.Context) {
		defer js.remove(id, j)
		j.execute(ctx, work)
		js.finish(j)
		if e, ok := errors.AsType[*problem.Error](j.err); ok && e.Retryable {
			return
		}
		select {
		case <-j.taken:
		case <-time.After(resultLifetime):
		case <-ctx.Done():
		}
	})
	if !started {
		return nil, retryable(problem.NotReady, "the node is stopping")
	}
	js.mu.byID[id] = j
	js.mu.running++
	return j, nil
}

func (j *job) execute(ctx context.Context, work func(context.Context) (schema.Correction, error)) {
	defer func() { // as on a request's own goroutine, a panic fails only that request
		if v := recover(); v != nil {
			j.err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	j.result, j.err = work(ctx)
}

func (js *jobs) finish(j *job) {
	js.mu.Lock()
	defer js.mu.Unlock()
	js.mu.running--
	close(j.done)
}

// remove makes the next request with this id start a new job.
func (js *jobs) remove(id jobID, j *job) {
	js.mu.Lock()
	defer js.mu.Unlock()
	if js.mu.byID[id] == j {
		delete(js.mu.byID, id)
		close(j.taken)
	}
}
