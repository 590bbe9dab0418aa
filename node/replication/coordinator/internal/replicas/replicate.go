package replicas

import (
	"context"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/quorum"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/replica"
)

// StoreAndReplicate applies an update on this node, and returns when W replicas have it on disk.
// localQuorum reports whether they are a quorum in the client's zone.
//
// The object is sent while this node still syncs it. That is safe because a node that loses the write
// in a crash continues as a new actor, so the dot never names another value.
func (c *Client) StoreAndReplicate(ctx context.Context, p *plan.Plan, update replica.Write) (_ replica.Written, localQuorum bool, _ error) {
	if err := calls.CheckDeadline(ctx); err != nil {
		return replica.Written{}, false, err
	}
	replication := c.newWrite(ctx, p, nil)
	replication.expectLocalSync(update.HintFor)
	result := c.settings.Local.Write(ctx, []replica.Write{update}, replication.onLocalSync)[0]
	if result.Err != nil {
		return replica.Written{}, false, result.Err
	}
	source := &result.Written
	if update.HintFor != "" {
		source = nil // the primaries are unlikely to have what a fallback had
	}
	replication.Start(result.Message(p.Target, update.Durability), source)
	localQuorum, err := replication.WaitThroughSilence(p)
	return result.Written, localQuorum, err
}

// Replicate starts to send m to all replicas, including this node's. source is as for Write.Start. onResult, if not
// nil, is called with each replica's result, and must not block.
func (c *Client) Replicate(
	ctx context.Context, p *plan.Plan, m wire.Apply, source *replica.Written, deadline time.Time, onResult func(node string, err error),
) *Write {
	w := c.newWrite(ctx, p, nil)
	w.deadline = deadline
	w.onResult = onResult
	w.Start(m, source)
	return w
}

// Batch replicates the writes of many keys with a few messages to each node.
type Batch struct {
	c      *Client
	ctx    context.Context
	sender *batchSender
	timer  *time.Timer
	// local are the writes of which this node is a primary.
	local []*Write
}

// NewBatch returns a batch that holds its messages back until Flush, so that they can be combined. If that takes
// longer than calls.BaseHedgeDelay, it starts to send by itself.
func (c *Client) NewBatch(ctx context.Context) *Batch {
	sender := c.newBatchSender(ctx)
	return &Batch{c: c, ctx: ctx, sender: sender, timer: time.AfterFunc(calls.BaseHedgeDelay, sender.start)}
}

// Add returns the replication of a key, to be started once its write has been applied. If this node is a primary,
// it must apply the write itself, and report the sync to OnLocalSync.
func (b *Batch) Add(p *plan.Plan) *Write {
	w := b.c.newWrite(b.ctx, p, b.sender)
	if p.IsPrimary(b.c.peers.Self) {
		w.expectLocalSync("")
		b.local = append(b.local, w)
	}
	return w
}

// AddApplied is like Add, for a write that some primary applies without a sync. Even this node is sent the object.
func (b *Batch) AddApplied(p *plan.Plan) *Write { return b.c.newWrite(b.ctx, p, b.sender) }

// NewPart returns a batch that shares the messages of b, but has a local sync of its own.
func (b *Batch) NewPart() *Batch { return &Batch{c: b.c, ctx: b.ctx, sender: b.sender, timer: b.timer} }

// AwaitReplies waits until all reachable nodes have answered the messages so far, or until ctx ends.
func (b *Batch) AwaitReplies(ctx context.Context) {
	for b.sender.awaitsReply() {
		if !jobs.Pause(ctx, time.Millisecond) {
			return
		}
	}
}

// OnLocalSync reports the result of this node's sync. It must follow all calls of Add.
func (b *Batch) OnLocalSync(err error) {
	for _, w := range b.local {
		w.onLocalSync(err)
	}
}

// HedgeDelay returns the time after which a node counts as slow with a message for many keys.
func (b *Batch) HedgeDelay(node string) time.Duration { return b.sender.HedgeDelay(node) }

// Flush sends the messages that were held back.
func (b *Batch) Flush() {
	b.timer.Stop()
	b.sender.start()
}

// Write is the protocol of a write: send the object to all replicas, and count their
// acknowledgements. The local sync is one of them.
type Write struct {
	fanout
	message wire.Apply
	// partial, if not nil, is tried before message.
	partial *partialWrite
	// succession, if not nil, has the hashes that a batch sends with message.
	succession *record.Succession
	// onResult, if not nil, is called with each replica's result, under the fanout's lock.
	onResult func(node string, err error)
	// hinted is nil unless the receipts need hints, and is closed when those are stored; see receipthint.go.
	hinted chan struct{}
}

// newWrite returns a replication that sends nothing until Start is called. batch may be nil.
func (c *Client) newWrite(ctx context.Context, p *plan.Plan, batch *batchSender) *Write {
	w := &Write{}
	w.init(ctx, c, w, p.WriteQuorum(c.peers.Members), p.Generation, batch)
	return w
}

// expectLocalSync registers this node as a replica that acknowledges through onLocalSync instead of
// being sent a message. onLocalSync may be called before Start.
func (w *Write) expectLocalSync(hintFor string) {
	w.tracker.Expect(quorum.Target{Node: w.c.peers.Self, HintFor: hintFor})
	w.calls = append(w.calls, replicaCall{node: w.c.peers.Self, open: true, sent: calls.Now()})
}

// onLocalSync reports the result of this node's sync.
func (w *Write) onLocalSync(err error) { w.OnReply(w.c.peers.Self, nil, err) }

// Start sends m to all primaries, and to a fallback for each that seems to be down. source, if not nil, is the result
// of the update that has made m. Replicas are then sent only what they probably lack; see partialobject.go.
func (w *Write) Start(m wire.Apply, source *replica.Written) {
	if source != nil {
		w.succession = source.Succession
		w.offerPartial(*source, m)
	}
	w.mu.Lock()
	w.message = m
	w.tracker.AskAll()
	w.startAndUnlock(calls.StrikeInterval(calls.BaseHedgeDelay))
}

func (w *Write) request(to quorum.Target) wire.Message {
	m := w.message
	if w.partial != nil && w.partial.offer(w.c.peers, to) {
		m = w.partial.message
	}
	m.HintFor = to.HintFor
	m.Generation = w.generation
	return &m
}

func (w *Write) onReply(node string, _ wire.Message, err error) {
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

func (w *Write) decide() (bool, error) {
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

func (w *Write) onOverdue() { w.hintReceiptsIfNeeded() }
func (w *Write) finish()    { w.hintReceiptsIfNeeded() }
