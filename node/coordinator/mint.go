package coordinator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/node/causal"
	"dynamo/node/internal/merging/replay"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/replica"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// maxMintBytes bounds the total size of the objects in one MintReply, measured before the writes
// are applied.
const maxMintBytes = 8 << 20

// mintLocally applies the writes of a batch to this node's copies and sets their objects and results.
// It skips writes that need more than the local copy. onSync is as for Local.Write; if it is nil, the
// writes are not synced.
func (c *Coordinator) mintLocally(ctx context.Context, writes []*batchWrite, onSync func(error)) {
	accepted := make([]*batchWrite, 0, len(writes))
	mutations, receipts := make([]replica.Write, 0, len(writes)), make([]replay.Planned, 0, len(writes))
	for _, w := range writes {
		if c.lacksContext(w.plan, w.change.context.Seen) || len(c.preferredWriters(w.plan)) > 0 {
			continue
		}
		prepared, err := c.prepare(ctx, w.plan, w.change, "")
		if err != nil || prepared.receipt.Retry {
			continue // Write queues it, marks it as a replay, or reports the error
		}
		if onSync == nil {
			prepared.Durability = store.Buffered
		}
		accepted, mutations, receipts = append(accepted, w), append(mutations, prepared.Write), append(receipts, prepared.receipt)
	}
	if len(accepted) == 0 || ctx.Err() != nil {
		return
	}
	if onSync == nil {
		onSync = func(error) {}
	}
	results := c.settings.Local.Write(ctx, mutations, onSync)
	for i := range results {
		switch w, r := accepted[i], &results[i]; {
		case r.Err == nil:
			out := c.outcomeOf(w.plan, localWrite{mutations[i], receipts[i]}, r.Written)
			w.written, w.result = &r.Written, Result{Answer: out.response(w.plan, w.change)}
		case refusalCode(r.Err) == "" && !errors.Is(r.Err, replica.ErrContended) && !errors.Is(r.Err, replica.ErrFutureTimestamp):
			w.fail(r.Err)
		}
	}
}

// mintRemotely is like mintLocally, but on another primary, without the sync. That node counts
// toward W like any other replica, by acknowledging the object.
func (c *Coordinator) mintRemotely(ctx context.Context, node string, writes []*batchWrite, hedgeDelay time.Duration) {
	m := &wire.Mint{Claim: c.claims.begin()}
	defer c.claims.end(m.Claim)
	for _, w := range writes {
		m.Changes = append(m.Changes, w.change.encode(w.plan, 0))
	}
	f := forwarder{c: c, claim: m.Claim, message: m, nodes: []string{node}, canGiveUp: true, minDelay: hedgeDelay}
	reply, err := peer.As[*wire.MintReply](f.run(ctx))
	if _, unclaimed := errors.AsType[*forwardError](err); unclaimed || (err != nil && c.claims.denyIfUnclaimed(m.Claim, f.nodes)) {
		return // nothing was stored, perhaps because the node runs an older release
	}
	if err == nil && len(reply.Results) != len(writes) {
		err = fmt.Errorf("node %s returned %d results for %d writes", node, len(reply.Results), len(writes))
	}
	for i, w := range writes {
		if err != nil {
			w.fail(err)
		} else {
			w.setMinted(reply.Results[i])
		}
	}
}

func (w *batchWrite) setMinted(r *wire.Minted) {
	if r.Failure != nil {
		w.fail(&r.Failure.Why)
	}
	if r.Failure != nil || r.Object == nil {
		return
	}
	written, err := replica.ParseWritten(r.Object)
	if err != nil {
		w.fail(err)
		return
	}
	w.written, w.result = &written, Result{Answer: Response{Token: r.Token, ETag: r.ETag, Inexact: r.Inexact, ExpiresMs: r.ExpiresMs}}
}

// HandleMint applies writes of a batch that another node coordinates.
func (c *Coordinator) HandleMint(ctx context.Context, from string, m *wire.Mint) (wire.Message, error) {
	return c.dedup.once(ctx, forwardID{from, m.Claim}, func() (wire.Message, error) {
		generation, err := c.begin()
		if err != nil {
			return nil, err
		}
		defer c.end(generation)
		if err := c.claim(ctx, from, m.Claim); err != nil {
			return nil, err
		}
		writes := make([]batchWrite, len(m.Changes))
		c.mintLocally(ctx, c.acceptMint(ctx, generation, m, writes), nil)
		reply := &wire.MintReply{}
		for i := range writes {
			r := &writes[i].result
			minted := &wire.Minted{Token: r.Answer.Token, ETag: r.Answer.ETag, Inexact: r.Answer.Inexact, ExpiresMs: r.Answer.ExpiresMs}
			if written := writes[i].written; written != nil {
				minted.Object = written.Bytes()
			}
			if e, ok := errors.AsType[*problem.Error](r.Err); ok {
				minted.Failure = &wire.Failure{Why: *e}
			}
			reply.Results = append(reply.Results, minted)
		}
		return reply, nil
	})
}

// acceptMint decodes the changes into writes, and returns those that this node can apply. The sender
// retries the others one by one, and learns of any error then.
func (c *Coordinator) acceptMint(ctx context.Context, generation uint64, m *wire.Mint, writes []batchWrite) (accepted []*batchWrite) {
	size := 0
	for i, encoded := range m.Changes {
		p, ch, err := c.acceptForwarded(ctx, generation, encoded)
		if err != nil || ch.keyed || !p.isPrimary(c.settings.Self) {
			continue
		}
		o, err := c.settings.Local.Read(p.target, false)
		size += causal.SizeOf(o)
		if size > maxMintBytes {
			break
		}
		if err == nil {
			writes[i].plan, writes[i].change = p, ch
			accepted = append(accepted, &writes[i])
		}
	}
	return accepted
}
