package coordinator

// A read merges siblings without storing the result. If that merge needs the version log, as after a
// network partition, every read on every node would repeat it. So the reader asks the key's queue to store
// the merged value as a checkpoint: a new version that supersedes the siblings. queue.go has an example.
//
// A reader waits for the checkpoint only if the merge is long, which means that it has to read more than
// replay.longDots versions. Otherwise it answers with its own merge, and the checkpoint serves later reads.
// Either way a lost request does no harm, because the next read or repair pass asks again.

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

const (
	// checkpointTimeout bounds a long merge, which may take longer than a request.
	checkpointTimeout = time.Minute
	// maxCheckpointCalls bounds the keys for which a node waits for a checkpoint.
	maxCheckpointCalls = 64
)

// checkpointCall is a request for a checkpoint. object or err is set before done is closed.
type checkpointCall struct {
	object causal.Object
	err    error
	done   chan struct{}
}

// checkpointCalls sends this node's requests for checkpoints. The readers of a key share one request. It is
// safe for concurrent use.
type checkpointCalls struct {
	c  *Coordinator
	mu struct {
		sync.Mutex
		running map[queueID]*checkpointCall
	}
}

func newCheckpointCalls(c *Coordinator) *checkpointCalls {
	calls := &checkpointCalls{c: c}
	calls.mu.running = make(map[queueID]*checkpointCall)
	return calls
}

// await asks for a checkpoint of o, and returns the object to show. If the request cannot be sent or fails,
// that is o, and the caller must merge it.
func (calls *checkpointCalls) await(ctx context.Context, p requestPlan, o causal.Object) (causal.Object, error) {
	call := calls.start(p, o)
	if call == nil {
		return o, nil
	}
	select {
	case <-call.done:
		if errors.Is(call.err, context.DeadlineExceeded) { // the queue is still merging
			return o, stillMerging()
		}
		return o.JoinTraced(call.object), nil
	case <-ctx.Done():
		return o, stillMerging()
	}
}

func stillMerging() error {
	return &problem.Error{Code: problem.NotReady, Detail: "the key's siblings are still being merged; retry shortly", Retryable: true}
}

// startIfNeeded is like start, but also returns nil if o needs no checkpoint, or the keyspace cannot have
// one. o is the object as readers see it. This is a separate function because the arguments of start escape
// to the heap, which would otherwise cost every read an allocation.
func (calls *checkpointCalls) startIfNeeded(p requestPlan, o causal.Object) *checkpointCall {
	if !calls.c.storesCheckpoints(p) || !replay.NeedsLog(o) {
		return nil
	}
	return calls.start(p, o)
}

// start starts or joins the request for a key. It returns nil if too many are running, or after Close.
func (calls *checkpointCalls) start(p requestPlan, o causal.Object) *checkpointCall {
	id := queueIDOf(&p, "")
	p.Target.Key = []byte(id.key) // a copy, because the request's buffer is reused
	calls.mu.Lock()
	defer calls.mu.Unlock()
	if call := calls.mu.running[id]; call != nil {
		return call
	}
	if len(calls.mu.running) >= maxCheckpointCalls {
		return nil
	}
	call := &checkpointCall{done: make(chan struct{})}
	started := calls.c.work.Spawn(func() {
		defer close(call.done)
		call.object, call.err = calls.send(p, o.Heads())
		if call.err != nil {
			calls.c.settings.Logger.Debug("failed to store a checkpoint", "keyspace", p.Keyspace.Name, "err", call.err)
		}
		calls.mu.Lock()
		defer calls.mu.Unlock()
		delete(calls.mu.running, id)
	})
	if !started {
		return nil
	}
	calls.mu.running[id] = call
	return call
}

// send asks the node with the key's queue to merge the siblings, and returns its object afterwards.
func (calls *checkpointCalls) send(p requestPlan, siblings causal.Dots) (causal.Object, error) {
	c := calls.c
	ctx, cancel := context.WithTimeout(c.work.Context(), checkpointTimeout)
	defer cancel()
	reply, err := c.settings.Transport.Call(ctx, c.queueHost(p.List), &wire.Checkpoint{Target: p.Target, Heads: siblings})
	if err != nil {
		return causal.Object{}, err
	}
	out, err := decodeOutcome(reply)
	return out.object, err
}

// storesCheckpoints reports whether the keyspace can have checkpoints now.
func (c *Coordinator) storesCheckpoints(p requestPlan) bool {
	return p.Policy.Lawful && c.settings.Merger.Exact(p.Policy)
}

// Checkpoint stores the merged value of a key if the siblings in this node's copy need the version
// log. It then reports whether a read of that copy shows unmerged siblings, and whether it leaves out
// deferred ones. A failure is only logged: the next read or repair pass tries again.
func (c *Coordinator) Checkpoint(ctx context.Context, keyspace string, key []byte) (unmerged, deferred bool) {
	p, err := c.plan(0, keyspace, key, Options{})
	if err != nil {
		return false, false // the keyspace was dropped
	}
	o, err := c.settings.Local.Read(p.Target, false)
	if err != nil {
		c.settings.Logger.Debug("failed to store a checkpoint", "keyspace", keyspace, "err", err)
		return false, false
	}
	if call := c.checkpoints.startIfNeeded(p, p.Visible(o)); call != nil {
		select {
		case <-call.done:
			o = o.JoinTraced(call.object)
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	resp, _, err := c.show(ctx, conflict.PathConflicts, p, o, false)
	unmerged = len(resp.Siblings) > 0 && !resp.MergeInterrupted()
	deferred = !resp.Deferred.Empty() || errors.Is(err, errHistoryUnreachable)
	return unmerged, deferred
}

// HandleCheckpoint runs a request for a checkpoint in this node's queue.
func (c *Coordinator) HandleCheckpoint(ctx context.Context, m *wire.Checkpoint) (wire.Message, error) {
	generation, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer c.end(generation)
	// No client depends on the checkpoint being durable, so it needs no quorum.
	p, err := c.planForwarded(generation, m.Target, Options{R: 1, W: 1})
	if err != nil {
		return nil, err
	}
	out, err := c.queues.run(&queueEntry{
		task:     taskCheckpoint,
		write:    write{c: c, ctx: ctx, p: p, hintFor: p.HintFor(c.settings.Self)},
		siblings: m.Heads,
	})
	if err != nil {
		return nil, AsError(err)
	}
	return out.reply(), nil
}
