package replica

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// This file has the steps of garbage collection that run on each member: the fence, the check and the
// removal. repair/settle.go leads the round, and explains why it is safe.

// checkFence rejects a peer's request if its generation is below the minimum set by garbage
// collection. Such a request may carry values whose tombstones have been removed.
func (r *Replica) checkFence(from string, generation uint64) error {
	minimum, ok := r.fence.passes(from, generation)
	if ok {
		return nil
	}
	return &problem.Error{Code: problem.Fenced, Detail: fmt.Sprintf("generation %d of node %s has ended"+minGenerationPrefix+"%d", generation, from, minimum), Retryable: true}
}

// MinGeneration returns the lowest generation that this node accepts from a peer.
func (r *Replica) MinGeneration(from string) uint64 {
	minimum, _ := r.fence.passes(from, 0)
	return minimum
}

// minGenerationPrefix precedes the minimum generation in the error. Other nodes parse it, so it must
// not change.
const minGenerationPrefix = ", the least is "

// maxGeneration is a sanity limit. Generations start at the Unix time in microseconds, which stays
// below it in this millennium.
const maxGeneration = 1 << 56

// Fenced reports whether a peer rejected a request because its generation was too old, and returns
// the minimum that the peer accepts.
//
// The minimum can exceed this node's current generation if it has a new disk and its clock was set back.
// Requests that start now are still newer than the peer's garbage collection, so the caller may
// pass the minimum to [InflightTracker.RaiseGeneration].
func Fenced(err error) (minimum uint64, ok bool) {
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.Fenced {
		return 0, false
	}
	_, text, _ := strings.Cut(e.Detail, minGenerationPrefix)
	minimum, err = strconv.ParseUint(text, 10, 64)
	return minimum, err == nil && minimum < maxGeneration
}

// SettleFence prepares this node for garbage collection. It starts rejecting objects from requests
// older than m.Generations, and waits for running requests. It returns the partitions for which
// this node has hints, or replicas that it does not own.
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
		return nil, errOtherRings()
	}
	p, err := r.misplaced(v)
	if err == nil {
		// Make earlier hint removals durable. Otherwise a crash could restore a hint that this reply
		// does not list.
		err = r.opts.Store.Flush(ctx)
	}
	return &wire.SettleFenceReply{Hinted: p}, err
}

// SettleCheck returns the hash, age and own actor of this node's replica of each key, for garbage
// collection. It syncs the store before it replies.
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
		// The record and its index entry are read separately. If they differ, the key has just changed, and
		// QuietMs stays 0.
		if found && e.Hash == c.Hash {
			c.QuietMs = uint64(r.opts.Age(e.Changed) / time.Millisecond)
		}
		if !rec.Own.IsZero() && r.opts.Store.Owns(rec.Own) {
			c.Own = rec.Own
		}
	}
	return out, r.opts.Store.Flush(ctx)
}

// SettleApply stores the results of garbage collection. It durably replaces or removes each replica
// that still has the hash on which the primaries agreed, and returns their number.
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
				return rec, nil // the key has changed since the check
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
