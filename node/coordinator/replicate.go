package coordinator

import (
	"context"

	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/internal/model/quorum"
	"dynamo/node/replica"
	"dynamo/node/wire"
)

// storeAndReplicate applies an update on this node, and returns when W replicas have it on disk.
// localQuorum reports whether they are a quorum in the client's zone.
//
// The object is sent while this node still syncs it. That is safe because a node that loses the write
// in a crash continues as a new actor, so the dot never names another value.
func (c *Coordinator) storeAndReplicate(ctx context.Context, p *plan, update replica.Write) (_ replica.Written, localQuorum bool, _ error) {
	if err := checkDeadline(ctx); err != nil {
		return replica.Written{}, false, err
	}
	replication := c.newQuorumWrite(ctx, p, nil)
	replication.expectLocalSync(update.HintFor)
	result := c.settings.Local.Write(ctx, []replica.Write{update}, replication.onLocalSync)[0]
	if result.Err != nil {
		return replica.Written{}, false, result.Err
	}
	m := result.Message(p.target, p.durability())
	if update.HintFor == "" {
		replication.offerPartial(result.Written, m)
	}
	replication.start(p.generation, m)
	replication, err := replication.waitThroughSilence(p)
	return result.Written, replication.localQuorum, err
}

// quorumWrite is the protocol of a write: send the object to all replicas, and count their
// acknowledgements. The local sync is one of them.
type quorumWrite struct {
	fanout
	message wire.Apply
	// partial, if not nil, is tried before message.
	partial *partialWrite
	// onResult, if not nil, is called with each replica's result, under the fanout's lock.
	onResult func(node string, err error)
	// hinted is nil unless the receipts need hints, and is closed when those are stored; see receipthint.go.
	hinted chan struct{}
}

// newQuorumWrite returns a replication that sends nothing until start is called. batch may be nil.
func (c *Coordinator) newQuorumWrite(ctx context.Context, p *plan, batch *batchSender) *quorumWrite {
	w := &quorumWrite{}
	w.init(ctx, c, w, p.writeQuorum(c.settings.Members), batch)
	return w
}

// expectLocalSync registers this node as a replica that acknowledges through onLocalSync instead of
// being sent a message. onLocalSync may be called before start.
func (w *quorumWrite) expectLocalSync(hintFor string) {
	w.tracker.Expect(quorum.Target{Node: w.c.settings.Self, HintFor: hintFor})
	w.calls = append(w.calls, replicaCall{node: w.c.settings.Self, open: true, sent: calls.Now()})
}

func (w *quorumWrite) onLocalSync(err error) { w.OnReply(w.c.settings.Self, nil, err) }

// start sends m to all primaries, and to a fallback for each that seems to be down.
func (w *quorumWrite) start(generation uint64, m wire.Apply) {
	w.mu.Lock()
	w.message = m
	w.tracker.AskAll()
	w.startAndUnlock(generation, calls.StrikeInterval(calls.BaseHedgeDelay))
}

func (w *quorumWrite) request(to quorum.Target) wire.Message {
	m := w.message
	if w.partial != nil && w.partial.offer(w.c.peers, to) {
		m = w.partial.message
	}
	m.HintFor = to.HintFor
	m.Generation = w.generation
	return &m
}

func (w *quorumWrite) onReply(node string, _ wire.Message, err error) {
	if w.partial != nil && w.partial.refused(w.c.peers, node, err) {
		// The replica has not failed. It lacks past versions, and the next request has the whole object.
		w.tracker.AskAgain(node)
		return
	}
	if err == nil {
		w.tracker.Ack(node)
	} else {
		w.tracker.Fail(node, err)
	}
	if w.onResult != nil {
		w.onResult(node, err)
	}
}

func (w *quorumWrite) decide() (bool, error) {
	w.hintReceiptsIfNeeded()
	if w.tracker.Met() {
		return true, nil
	}
	if !w.tracker.Done() {
		return false, nil
	}
	// Nothing undoes the write on the replicas that have it, and repair will spread it from there.
	e := w.quorumError("write")
	e.MaybeStored = true
	return true, e
}

func (w *quorumWrite) onOverdue() { w.hintReceiptsIfNeeded() }
func (w *quorumWrite) finish()    { w.hintReceiptsIfNeeded() }
