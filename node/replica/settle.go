package replica

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"dynamo/node/causal"
	"dynamo/node/problem"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// checkFence refuses objects of a generation that garbage collection has fenced off.
func (r *Replica) checkFence(from string, generation uint64) error {
	minimum, ok := r.fence.passes(from, generation)
	if ok {
		return nil
	}
	return &problem.Error{Code: problem.Fenced, Detail: fmt.Sprintf("generation %d of node %s has ended"+minGenerationPrefix+"%d", generation, from, minimum), Retryable: true}
}

// minGenerationPrefix precedes the minimum generation in the error. Other nodes parse it, so it must
// not change.
const minGenerationPrefix = ", the least is "

// maxGeneration is more than any clock shows in this millennium, in microseconds.
const maxGeneration = 1 << 56

// Fenced returns the minimum generation that a peer accepts, if err is its refusal. That can exceed
// the current generation if the clock was set back since an earlier run. New requests are newer all
// the same, so the caller may pass it to [InflightTracker.RaiseGeneration].
func Fenced(err error) (minimum uint64, ok bool) {
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.Fenced {
		return 0, false
	}
	_, text, _ := strings.Cut(e.Detail, minGenerationPrefix)
	minimum, err = strconv.ParseUint(text, 10, 64)
	return minimum, err == nil && minimum < maxGeneration
}

// SettleFence rejects objects of older generations from now on, and waits for running requests. It
// returns the partitions for which this node has hints, or replicas that it does not own.
func (r *Replica) SettleFence(ctx context.Context, m *wire.SettleFence) (*wire.SettleFenceReply, error) {
	for _, g := range m.Generations {
		if g.Node == r.opts.Self {
			r.opts.Flights.RaiseGeneration(g.Generation)
		}
		r.fence.raise(g.Node, g.Generation)
	}
	if _, err := r.opts.Flights.Barrier(ctx); err != nil {
		return nil, err
	}
	v := r.opts.View()
	if v.Rings() != m.Rings {
		return nil, &problem.Error{Code: problem.NotReady, Detail: "this node has different active rings", Retryable: true}
	}
	p, err := r.misplaced(v)
	if err == nil {
		// A hint that is gone may be back after a crash, until its removal is durable.
		err = r.opts.Store.Flush(ctx)
	}
	return &wire.SettleFenceReply{Hinted: p}, err
}

// SettleCheck describes this node's replicas of some keys, once they are durable.
func (r *Replica) SettleCheck(ctx context.Context, m *wire.SettleCheck) (*wire.SettleCheckReply, error) {
	v := r.opts.View()
	ks, ok := v.KeyspaceByID(m.KeyspaceID)
	if !ok {
		return nil, ErrDropped
	}
	out := &wire.SettleCheckReply{Copies: make([]wire.SettleCopy, len(m.Keys))}
	for i, key := range m.Keys {
		ref := Ref(v, wire.Target{Keyspace: ks.Name, KeyspaceID: m.KeyspaceID, Key: key}, "")
		rec, err := r.opts.Store.Get(ref)
		if err != nil {
			return nil, fmt.Errorf("settle: %w", err)
		}
		e, found, err := r.opts.Trees.Entry(ref)
		if err != nil {
			return nil, fmt.Errorf("settle: %w", err)
		}
		c := &out.Copies[i]
		c.Hash = rec.Object.Hash()
		if found && e.Hash == c.Hash {
			c.QuietMs = uint64(r.opts.Age(e.Changed) / time.Millisecond)
		}
		if !rec.Own.IsZero() && r.opts.Store.Owns(rec.Own) {
			c.Own = rec.Own
		}
	}
	return out, r.opts.Store.Flush(ctx)
}

// SettleApply durably replaces the replicas that still have the agreed hash, and counts them.
func (r *Replica) SettleApply(ctx context.Context, m *wire.SettleApply) (*wire.SettleApplyReply, error) {
	v := r.opts.View()
	ks, ok := v.KeyspaceByID(m.KeyspaceID)
	if !ok {
		return nil, ErrDropped
	}
	out := &wire.SettleApplyReply{}
	for _, item := range m.Items {
		next := causal.Object{}
		if len(item.Object) > 0 {
			o, err := causal.DecodeObject(item.Object)
			if err != nil {
				return nil, fmt.Errorf("settle: %w", err)
			}
			next = o
		}
		ref := Ref(v, wire.Target{Keyspace: ks.Name, KeyspaceID: m.KeyspaceID, Key: item.Key}, "")
		_, err := r.opts.Store.Update(ctx, ref, store.Buffered, func(rec store.Record) (store.Record, error) {
			if rec.Object.Hash() != item.Agreed {
				return rec, nil
			}
			out.Done++
			if next.IsZero() {
				return store.Record{}, nil
			}
			return store.Record{Object: next, Own: rec.Own}, nil
		})
		if err != nil {
			return nil, fmt.Errorf("settle: %w", err)
		}
	}
	return out, r.opts.Store.Flush(ctx)
}
