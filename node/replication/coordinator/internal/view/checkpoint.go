package view

// A read merges siblings without storing the result. If that merge needs the version log, as after a
// network partition, every read on every node would repeat it. So the reader asks the key's queue to store
// the merged value as a checkpoint: a new version that supersedes the siblings. queue/doc.go has an example.
//
// A reader waits for the checkpoint only if the merge is long, which means that it has to read more than
// replay.longDots versions. Otherwise it answers with its own merge, and the checkpoint serves later reads.
// Either way a lost request does no harm, because the next read or repair pass asks again.

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
)

const (
	// CheckpointTimeout bounds a long merge, which may take longer than a request.
	CheckpointTimeout = time.Minute
	// maxCheckpointCalls bounds the keys for which a node waits for a checkpoint.
	maxCheckpointCalls = 64
)

// checkpointKey identifies a key.
type checkpointKey struct {
	keyspace uint64
	key      string
}

// checkpointCall is a request for a checkpoint. object or err is set before done is closed.
type checkpointCall struct {
	object causal.Object
	err    error
	done   chan struct{}
}

// checkpointCalls are this node's requests for checkpoints. The readers of a key share one.
type checkpointCalls struct {
	mu struct {
		sync.Mutex
		running map[checkpointKey]*checkpointCall
	}
}

// awaitLongMerge asks for a checkpoint of o, and returns the object to show. If the request cannot be sent or fails,
// that is o, and the caller must merge it.
func (vw *Viewer) awaitLongMerge(ctx context.Context, p plan.Request, o causal.Object) (causal.Object, error) {
	call := vw.requestCheckpoint(p, o)
	if call == nil {
		return o, nil
	}
	select {
	case <-call.done:
		if errors.Is(call.err, context.DeadlineExceeded) { // the queue is still merging
			return o, problems.StillMerging()
		}
		return o.JoinTraced(call.object), nil
	case <-ctx.Done():
		return o, problems.StillMerging()
	}
}

// requestIfNeeded is like requestCheckpoint, but also returns nil if o needs no checkpoint, or the keyspace cannot have
// one. o is the object as readers see it. This is a separate function because the arguments of that escape
// to the heap, which would otherwise cost every read an allocation.
func (vw *Viewer) requestIfNeeded(p plan.Request, o causal.Object) *checkpointCall {
	if !vw.StoresCheckpoints(p) || !replay.NeedsLog(o) {
		return nil
	}
	return vw.requestCheckpoint(p, o)
}

// requestCheckpoint starts or joins the request for a key. It returns nil if too many are running, or after Close.
func (vw *Viewer) requestCheckpoint(p plan.Request, o causal.Object) *checkpointCall {
	id := checkpointKey{p.Target.KeyspaceID, string(p.Target.Key)}
	p.Target.Key = []byte(id.key) // a copy, because the request's buffer is reused
	vw.checkpoints.mu.Lock()
	defer vw.checkpoints.mu.Unlock()
	if call := vw.checkpoints.mu.running[id]; call != nil {
		return call
	}
	if len(vw.checkpoints.mu.running) >= maxCheckpointCalls {
		return nil
	}
	call := &checkpointCall{done: make(chan struct{})}
	started := vw.Work.Spawn(func() {
		defer close(call.done)
		call.object, call.err = vw.sendCheckpoint(p, o.Heads())
		if call.err != nil {
			vw.Logger.Debug("failed to store a checkpoint", "keyspace", p.Keyspace.Name, "err", call.err)
		}
		vw.checkpoints.mu.Lock()
		defer vw.checkpoints.mu.Unlock()
		delete(vw.checkpoints.mu.running, id)
	})
	if !started {
		return nil
	}
	if vw.checkpoints.mu.running == nil {
		vw.checkpoints.mu.running = make(map[checkpointKey]*checkpointCall)
	}
	vw.checkpoints.mu.running[id] = call
	return call
}

// sendCheckpoint asks the node with the key's queue to merge the siblings, and returns its object afterwards.
func (vw *Viewer) sendCheckpoint(p plan.Request, siblings causal.Dots) (causal.Object, error) {
	ctx, cancel := context.WithTimeout(vw.Work.Context(), CheckpointTimeout)
	defer cancel()
	reply, err := peer.As[*wire.ChangeReply](vw.Peers.Transport.Call(ctx, vw.Hosts.First(p.List), &wire.Checkpoint{Target: p.Target, Heads: siblings}))
	if err != nil {
		return causal.Object{}, err
	}
	return causal.DecodeObject(reply.Object)
}

// StartCheckpoint asks for a checkpoint of o, the key as readers see it, if its merge needs the version log.
func (vw *Viewer) StartCheckpoint(p plan.Request, o causal.Object) {
	vw.requestIfNeeded(p, o)
}

// AwaitCheckpoint is like StartCheckpoint for a stored object, but returns its join with the result. That is o itself
// after a failure.
func (vw *Viewer) AwaitCheckpoint(ctx context.Context, p plan.Request, o causal.Object) causal.Object {
	if call := vw.requestIfNeeded(p, p.Visible(o)); call != nil {
		select {
		case <-call.done:
			return o.JoinTraced(call.object)
		case <-ctx.Done():
		}
	}
	return o
}

// StoresCheckpoints reports whether the keyspace can have checkpoints now.
func (vw *Viewer) StoresCheckpoints(p plan.Request) bool {
	return p.Policy.Lawful && vw.Merger.Exact(p.Policy)
}
