package coordinator

// Each key of a batch has its own fanout, so it has the same quorums and fallbacks as a single request. Package
// replicas combines their messages by destination. A batch therefore costs a few messages and syncs per
// node, however many replica sets it touches. This file has the reads, and batchwrite.go the writes.

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/memory"
)

// maxParallelMerges is the number of gets of a batch whose siblings are merged at a time.
const maxParallelMerges = 16

// BatchOptions apply to one call of GetMany or WriteMany. Each field may be zero.
type BatchOptions struct {
	// Timeout is that of a single request. It applies to each step of the call, so that a request does not fail
	// because of the time that the others have taken.
	Timeout time.Duration
	// Memory is charged for the objects that WriteMany reads for the keys' queues.
	Memory *memory.Reservation
	// Waited is the time that the caller has let pass since the earlier writes of the keys have ended. WriteMany takes
	// one further put or delete of a key for each millisecond of it, and postpones the rest; see batchtime.go. If it is
	// nil, WriteMany itself first sleeps until it can take them all.
	Waited *time.Duration
	// OnSilence is called, perhaps concurrently, when a write starts to wait for the return of a silent node.
	OnSilence func()
	// OnDirectWritesDone is called when WriteMany has only those writes left that it sends to the keys' queues.
	OnDirectWritesDone func()
}

// withStepTimeout is like context.WithTimeout, but a timeout of 0 means none.
func withStepTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// forEach is like concurrent.ForEach, but moves a panic to the caller's goroutine, where it fails only the request.
func forEach(n, limit int, f func(i int)) {
	var cause atomic.Pointer[string]
	concurrent.ForEach(n, limit, func(i int) {
		defer func() {
			if v := recover(); v != nil {
				cause.Store(new(fmt.Sprintf("%v\n%s", v, debug.Stack())))
			}
		}()
		f(i)
	})
	if message := cause.Load(); message != nil {
		panic(*message)
	}
}

// Result is the outcome of one request of a batch.
type Result struct {
	Answer Response
	Err    error
	// Alone means that nothing was done, and the caller must pass the request to Get or Write.
	Alone bool
	// Postponed is set with Alone if the request lacked only time or room, and so may go into another batch.
	Postponed bool
}

// GetMany reads several keys. It leaves to Get the keys that fail, or that exceed the memory limit of a batch.
func (c *Coordinator) GetMany(batchCtx context.Context, reqs []ReadRequest, o BatchOptions) []Result {
	if len(reqs) == 0 {
		return nil
	}
	ctx, cancel := withStepTimeout(batchCtx, o.Timeout)
	defer cancel()
	generation, err := c.begin()
	if err != nil {
		return slices.Repeat([]Result{{Err: err}}, len(reqs))
	}
	defer c.end(generation)
	defer c.observeForeground(c.settings.Now())
	results := slices.Repeat([]Result{{Alone: true}}, len(reqs))
	plans := make([]plan.Request, len(reqs))
	valid := make([]*plan.Plan, len(reqs))
	for i, req := range reqs {
		if plans[i], err = c.planner.PlanRequest(ctx, generation, req.Keyspace, req.Key, req.Options); err == nil {
			valid[i] = &plans[i].Plan
		}
	}
	queryOf := func(i int) replicas.Query { return replicas.Query{Minimal: true, Memory: reqs[i].Memory} }
	respond := func(ctx context.Context, i int, f replicas.Findings) {
		resp, err := c.viewer.RespondToRead(ctx, plans[i], f, reqs[i].Raw)
		results[i] = Result{Answer: resp, Err: err}
	}
	var conflicts []int
	var found []replicas.Findings
	c.replicas.ReadMany(ctx, valid, queryOf, func(i int, f replicas.Findings) {
		if plans[i].NeedsResolver(f.Object) {
			conflicts = append(conflicts, i)
			found = append(found, f)
			return
		}
		respond(ctx, i, f)
	})
	forEach(len(conflicts), maxParallelMerges, func(n int) {
		ctx, cancel := withStepTimeout(batchCtx, o.Timeout)
		defer cancel()
		if ctx.Err() == nil {
			respond(ctx, conflicts[n], found[n])
		}
	})
	return results
}
