package forward

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/problems"
)

// Call finds exactly one node that executes a message. It asks the next node whenever one
// refuses or exceeds its hedge delay. Once a node has claimed the message, it waits for that node,
// because no other can know the result.
type Call struct {
	Via     *Forwarder
	ClaimID uint64
	Message wire.Message
	Nodes   []string
	// CanGiveUp means that the caller has an alternative if all nodes are slow.
	CanGiveUp bool
	// ToPrimaries means that the message is one write, and that the nodes are its key's primaries.
	ToPrimaries bool
	// MinDelay is the minimum time to wait for a node before asking the next one.
	MinDelay time.Duration

	replies chan peer.Result[wire.Message]
	// asked is the number of nodes that were sent the message, and outstanding those that have not replied.
	asked, outstanding int
	Failed             Error
}

// Run returns the reply, or a *Error if no node has executed the message.
func (f *Call) Run(ctx context.Context) (wire.Message, error) {
	f.replies = make(chan peer.Result[wire.Message], len(f.Nodes))
	f.askNext(ctx)
	hedge := time.NewTimer(f.hedgeDelay())
	defer hedge.Stop()
	for f.outstanding > 0 {
		select {
		case r := <-f.replies:
			f.outstanding--
			if r.Err == nil {
				return r.Reply, nil
			}
			if err := f.handleError(r.Node, r.Err); err != nil {
				return nil, err
			}
		case <-hedge.C:
			hedge.Reset(f.hedgeDelay())
			// All nodes are slow, and may be paused. Giving up is safe once none of them can claim the message.
			if f.asked == len(f.Nodes) && f.hasAlternative() && f.Via.Claims.DenyIfUnclaimed(f.ClaimID, f.Nodes) {
				return nil, &f.Failed
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		asked := f.asked
		f.askNext(ctx)
		if f.asked > asked {
			// Each node gets a whole delay, at whose end the failure detector knows whether it is silent.
			hedge.Reset(f.hedgeDelay())
		}
	}
	return nil, &f.Failed
}

// hasAlternative reports whether the caller can go on if all nodes are slow. After a primary has reached no quorum,
// the node that has received the write waits for the silent ones; see OutlastSilence.
func (f *Call) hasAlternative() bool { return f.CanGiveUp || f.Failed.NoQuorum != nil }

func (f *Call) hedgeDelay() time.Duration {
	return max(f.MinDelay, f.Via.peers.HedgeDelay(f.Nodes[:f.asked]...))
}

// askNext sends the message to the next node, unless one has claimed it.
func (f *Call) askNext(ctx context.Context) {
	if f.asked == len(f.Nodes) || f.Via.Claims.Holder(f.ClaimID) != "" {
		return
	}
	r := peer.Result[wire.Message]{Node: f.Nodes[f.asked], Err: context.Canceled} // the result after Close
	f.asked++
	f.outstanding++
	// A write can take many round trips after its claim. If that made the node suspect, the key's next writes
	// would go to another node and start a second queue.
	node := r.Node
	hasClaimed := func() bool { return f.Via.Claims.Holder(f.ClaimID) == node }
	hedgeDelay := f.hedgeDelay()
	started := f.Via.work.Spawn(func() {
		// Close waits for this call, so it must also cancel it. The request's deadline may be far away.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(f.Via.work.Context(), cancel)()
		r.Reply, r.Err = f.Via.peers.CallWithDelay(ctx, node, f.Message, hedgeDelay, hasClaimed)
		f.replies <- r
	})
	if !started {
		f.replies <- r
	}
}

// handleError records the failure of a node. It returns an error if no other node may be tried.
func (f *Call) handleError(node string, err error) error {
	claims := &f.Via.Claims
	if holder := claims.Holder(f.ClaimID); holder != "" && holder != node {
		// Another node has claimed the write, and only its result matters. This error may even be a
		// precondition that failed because of the other node's write.
		claims.deny(f.ClaimID, node)
		return nil
	}
	if f.ToPrimaries && calls.LacksQuorum(err) {
		claims.deny(f.ClaimID, node)
		claims.Release(f.ClaimID, node)
		f.Failed.NoQuorum = err
		return nil
	}
	if !f.Failed.Record(err) {
		return err
	}
	// Deny the node's future claims whatever the error, because a duplicate of the request may still
	// reach it.
	mayHaveStored := claims.deny(f.ClaimID, node)
	if problems.RefusalCode(err) != "" {
		claims.Release(f.ClaimID, node)
	} else if mayHaveStored {
		return &problem.Error{
			Code: problem.QuorumUnmet, Detail: fmt.Sprintf("node %s became unreachable while applying the write: %v", node, err),
			Retryable: true, MaybeStored: true, Err: err,
		}
	}
	return nil
}
