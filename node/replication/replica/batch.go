package replica

import (
	"context"
	"errors"
	"slices"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// ErrContended means that a write was planned to bypass the key's write queue, but concurrent
// writes now require it to go through the queue. Nothing was stored.
var ErrContended = errors.New("replica: the key has become contended")

// mintBatch assigns dots to the planned versions in w.Batch and returns rec with them added. It
// runs under the key's lock.
func (r *Replica) mintBatch(rec store.Record, w *Write, out *Written) (store.Record, error) {
	if w.Contended != nil && !rec.Object.Context.Equal(w.Batch.Snapshot.Context) && w.Contended(rec.Object) {
		return store.Record{}, ErrContended
	}
	own, err := r.actor(rec, w)
	if err != nil {
		return store.Record{}, err
	}
	before := rec.Object
	if len(w.Batch.Drafts) > 0 {
		before = before.Traced()
	}
	batch := *w.Batch
	batch.ExpireMs = r.opts.Clock.ReclaimMs()
	o, minted := before.PutBatch(batch, own)
	if len(o.Versions) > max(len(before.Versions), r.opts.Limits.SiblingRefusal) && !r.mayCollapse(o) {
		// The planner did not count expired siblings toward the limit, but they cannot be removed while
		// the clock is not trusted.
		return store.Record{}, &FullError{len(before.Versions), before.ValueBytes(), "expired siblings are kept until the clocks can be trusted"}
	}
	if len(minted) == 0 && w.Policy.Conflict == config.PolicyLWW {
		o = o.Last() // a replay only joins the snapshot
	}
	o = r.makeRoom(o)
	*out = Written{Object: o, Minted: minted, Evicted: evicted(causal.Object{Versions: minted}, causal.Object{}, o), previous: rec.Object.Context}
	out.Evicted = append(out.Evicted, causal.DocumentEntries(&batch, minted)...)
	for _, receipt := range w.Receipts {
		if i := slices.IndexFunc(minted, func(v causal.Version) bool { return v.History.ID == receipt.ID }); i >= 0 {
			receipt.Dot, receipt.ExpiresMs = minted[i].Dot(), minted[i].ExpiresMs
		}
		if receipt.Dot.Counter != 0 {
			out.Receipts = append(out.Receipts, receipt)
		}
	}
	log := evicted(before.WithoutOldest(rec.LoggedAhead), w.Batch.Snapshot, o)
	return store.Record{Object: o, Own: own, Receipts: out.Receipts, Evicted: append(log, out.Evicted...)}, nil
}

// packBases replaces the stored bases in w.Batch by deltas where that pays.
func (r *Replica) packBases(ctx context.Context, w *Write) {
	if w.Batch == nil {
		return
	}
	if packed, ok := w.Batch.WithPackedBases(); ok {
		w.Batch = &packed
	}
}

// CheckRoom returns a *FullError if a key with these siblings has no room for another one.
func (r *Replica) CheckRoom(p conflict.Policy, siblings []causal.Version) error {
	bytes := causal.Object{Versions: siblings}.ValueBytes()
	if len(siblings) >= r.opts.Limits.SiblingRefusal || (len(siblings) > 1 && bytes >= 4*p.MaxValueBytes) {
		return &FullError{len(siblings), bytes, p.NoCollapseReason()}
	}
	return nil
}

// Actor returns the actor with which this node has written its copy or hint of a key. The record
// then includes all writes of that actor. It is zero if the next write needs a new actor.
func (r *Replica) Actor(t wire.Target, hintFor string) causal.Actor {
	rec, err := r.opts.Store.Get(Ref(r.opts.View(), t, hintFor))
	if err != nil || !r.opts.Store.Owns(rec.Own) {
		return causal.Actor{}
	}
	return rec.Own
}

// Message returns the message that replicates a write.
func (w Written) Message(t wire.Target, d store.Durability) wire.Apply {
	m := wire.Apply{Target: t, Object: w.Bytes(), Buffered: d == store.Buffered, Receipts: w.Receipts}
	for _, v := range w.Evicted {
		m.Log = append(m.Log, causal.AppendLogEntry(nil, v))
	}
	return m
}

// ParseWritten returns the result of a write that another node has stored, and that has added one version.
func ParseWritten(object []byte) (Written, error) {
	o, err := causal.DecodeStored(object)
	return Written{Object: o, encoded: object, previous: o.Context}, err
}

// Partial returns m, the write's Message, without the past versions that this node had before the
// write. It reports false if there are none.
func (w Written) Partial(m wire.Apply) (wire.Apply, bool) {
	o, ok := w.Object.Partial(w.previous)
	if !ok {
		return wire.Apply{}, false
	}
	m.Whole = w.wholeHash(m.Object)
	m.Object = causal.AppendObject(make([]byte, 0, causal.SizeOf(o)), o)
	return m, true
}

// wholeHash returns the hash of the written object, given its encoding.
func (w Written) wholeHash(object []byte) causal.Hash {
	if w.hash != (causal.Hash{}) {
		return w.hash
	}
	return causal.HashOf(object)
}
