package coordinator

// To mint a write is to apply it to one replica, which creates its dot. A single write is minted and
// replicated by the same node. For a batch these are separate steps; see batchwrite.go.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/forward"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// maxMintBytes bounds the total size of the objects in one MintReply, measured before the writes
// are applied.
const maxMintBytes = 8 << 20

// mintLocally applies the writes of a batch to this node's copies and sets their objects and results.
// It skips writes that need more than the local copy. onSync is as for Local.Write; if it is nil, the
// writes are not synced.
func (b batchWriter) mintLocally(writes []*batchWrite, onSync func(error)) {
	// The three slices are parallel.
	accepted := make([]*batchWrite, 0, len(writes))
	updates := make([]replica.Write, 0, len(writes))
	planned := make([]replay.Planned, 0, len(writes))
	for _, w := range b.withCurrentCopies(writes) {
		if w.boundForQueue() {
			continue
		}
		local, err := w.c.direct.PlanLocal(&w.State)
		if err != nil || local.Planned.Retry {
			w.skip(err) // Write marks it as replayed, or reports the error
			continue
		}
		local.RefuseRetry = true
		local.WantsSuccession = onSync != nil // a MintReply has no place for it
		if w.limitsOldActors() {
			local.MaxOldActors = maxOldActors
		}
		if onSync == nil {
			local.Durability = store.Buffered
		}
		accepted = append(accepted, w)
		updates = append(updates, local.Write)
		planned = append(planned, local.Planned)
	}
	if len(accepted) == 0 || calls.CheckDeadline(b.ctx) != nil {
		return
	}
	if onSync == nil {
		onSync = func(error) {}
	}

	results := b.c.settings.Local.Write(b.ctx, updates, onSync)
	for i, w := range accepted {
		r := &results[i]
		switch {
		case r.Err == nil:
			w.written = &r.Written
			w.succeed(w.c.outcomes.Response(&w.State, w.c.direct.OutcomeOf(&w.State, planned[i], r.Written)))
		case errors.Is(r.Err, replica.ErrHasReceipt):
			w.skip(r.Err) // Write answers the retry
		case errors.Is(r.Err, replica.ErrOldActors):
			w.skip(r.Err) // Write chooses another primary; see preferredWriters
		case problems.RefusalCode(r.Err) != "", errors.Is(r.Err, replica.ErrContended), errors.Is(r.Err, replica.ErrFutureTimestamp):
			w.skip(r.Err)
		default:
			w.fail(r.Err)
		}
	}
}

// skip leaves a write that has stored nothing to the key's queue if the key is busy, and otherwise to Write.
func (w *batchWrite) skip(reason error) {
	w.Busy = errors.Is(reason, replica.ErrContended)
	if !w.Busy {
		w.leaveAlone()
	}
}

// withCurrentCopies returns the writes for which this node's copy has all that they need. Write catches up for
// the others.
func (b batchWriter) withCurrentCopies(writes []*batchWrite) []*batchWrite {
	needsOf := func(w *batchWrite) learn.Needs {
		w.HasFreshCopy = false // the batch has waited since it accepted the write
		return w.c.learner.LocalNeeds(&w.State)
	}
	return b.gather(writes, needsOf, func(_ context.Context, w *batchWrite, o causal.Object) bool {
		return w.Known.Context.Covers(o.Context)
	})
}

// mintRemotely is like mintLocally, but on another primary, without the sync. That node counts
// toward W like any other replica, by acknowledging the object.
func (b batchWriter) mintRemotely(node string, writes []*batchWrite, hedgeDelay time.Duration) {
	c := b.c
	m := &wire.Mint{Claim: c.forwarder.Claims.Begin()}
	defer c.forwarder.Claims.End(m.Claim)
	for i, w := range writes {
		m.Changes = append(m.Changes, w.encode(0)) // the claim of the Mint covers all of them
		if !w.Keyed {
			continue
		}
		if m.IDs == nil {
			m.IDs = make([]causal.WriteID, len(writes))
		}
		m.IDs[i] = w.ID
	}
	f := forward.Call{Via: c.forwarder, ClaimID: m.Claim, Message: m, Nodes: []string{node}, CanGiveUp: true, MinDelay: hedgeDelay}
	reply, err := peer.As[*wire.MintReply](f.Run(b.ctx))
	if err != nil {
		// If the node has not claimed the message, it has stored nothing, and the writes are left to Write.
		_, notAccepted := errors.AsType[*forward.Error](err)
		if notAccepted || c.forwarder.Claims.DenyIfUnclaimed(m.Claim, f.Nodes) {
			return
		}
	} else if len(reply.Results) != len(writes) {
		err = fmt.Errorf("node %s returned %d results for %d writes", node, len(reply.Results), len(writes))
	}
	for i, w := range writes {
		if err != nil {
			w.fail(err)
			continue
		}
		w.setMinted(reply.Results[i])
		if w.written != nil && len(reply.Receipts) > 0 {
			w.written.Receipts = reply.Receipts[i]
		}
	}
}

// setMinted sets the result of a write from the reply of the node that has applied it.
func (w *batchWrite) setMinted(m *wire.Minted) {
	if m.Failure != nil {
		w.fail(&m.Failure.Why)
		return
	}
	if m.Object == nil {
		return // the node has skipped the write
	}
	written, err := replica.ParseWritten(m.Object)
	if err != nil {
		w.fail(err)
		return
	}
	w.written = &written
	w.succeed(Response{Result: m.Result})
}

// minted is the inverse of setMinted.
func (w *batchWrite) minted() *wire.Minted {
	if !w.isFinished() {
		return &wire.Minted{}
	}
	if w.result.Err != nil {
		return &wire.Minted{Failure: &wire.Failure{Why: *calls.AsProblem(w.result.Err)}}
	}
	m := &wire.Minted{Result: w.result.Answer.Result}
	if w.needsReplication() {
		m.Object = w.written.Bytes()
	}
	return m
}

// serveClaimed claims a message with writes of a batch, and then calls serve. It ignores duplicates.
func (c *Coordinator) serveClaimed(ctx context.Context, id forward.ID, serve func(generation uint64) wire.Message) (wire.Message, error) {
	return c.forwarder.Dedup.Once(ctx, id, func() (wire.Message, error) {
		if err := c.checkDisk(); err != nil {
			return nil, err
		}
		generation, err := c.begin()
		if err != nil {
			return nil, err
		}
		defer c.end(generation)
		if err := c.forwarder.RequestClaim(ctx, id); err != nil {
			return nil, err
		}
		return serve(generation), nil
	})
}

// HandleMint applies writes of a batch that another node coordinates.
func (c *Coordinator) HandleMint(ctx context.Context, from string, m *wire.Mint) (wire.Message, error) {
	return c.serveClaimed(ctx, forward.ID{From: from, ClaimID: m.Claim}, func(generation uint64) wire.Message {
		writer := batchWriter{c: c, ctx: ctx}
		writes := make([]batchWrite, len(m.Changes))
		writer.mintLocally(writer.acceptMint(generation, m, writes), nil)
		reply := &wire.MintReply{}
		for i := range writes {
			reply.Results = append(reply.Results, writes[i].minted())
		}
		reply.Receipts = wire.ReceiptLists(len(writes), func(i int) []causal.Receipt { return writes[i].receipts() })
		return reply
	})
}

// acceptMint decodes the changes into writes, and returns those that this node can apply. The sender
// retries the others one by one, and learns of any error then.
func (b batchWriter) acceptMint(generation uint64, m *wire.Mint, writes []batchWrite) (accepted []*batchWrite) {
	c := b.c
	size := 0
	for i, encoded := range m.Changes {
		w, err := c.acceptForwarded(b.ctx, generation, encoded)
		if err != nil || !w.Plan.IsPrimary(c.settings.Self) {
			continue
		}
		if hasID := len(m.IDs) > 0 && m.IDs[i] != (causal.WriteID{}); hasID {
			w.ID = m.IDs[i]
			w.IsLookedUp = true
		}
		own, err := w.c.learner.ReadLocalCopy(&w.State)
		size += causal.SizeOf(own.Object)
		if size > maxMintBytes {
			break
		}
		if err == nil {
			writes[i].write = w
			accepted = append(accepted, &writes[i])
		}
	}
	return accepted
}
