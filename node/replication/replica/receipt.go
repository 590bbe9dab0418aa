package replica

import (
	"fmt"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// withReceipts returns an update that also stores receipts.
func withReceipts(update func(store.Record) (store.Record, error), receipts []causal.Receipt) func(store.Record) (store.Record, error) {
	if len(receipts) == 0 {
		return update
	}
	return func(rec store.Record) (store.Record, error) {
		rec, err := update(rec)
		rec.Receipts = receipts
		return rec, err
	}
}

// mayHaveReceipts asks the store's filters. Unlike a lookup, they need no partition, which would cost a hash.
func (r *Replica) mayHaveReceipts(key []byte, ids []causal.WriteID) bool {
	return r.opts.MayHaveReceipts == nil || r.opts.MayHaveReceipts(store.Ref{Key: key}, ids)
}

// ReceiptsCached answers an encoded [wire.Receipts] from memory, and appends the reply to dst. That is possible
// if the store's filters exclude all of the receipts, as they do for most first attempts. If it returns false,
// the message must go to Handlers.
func (r *Replica) ReceiptsCached(payload, dst []byte) ([]byte, bool) {
	// The reply of an incomplete replica must say so.
	if r.opts.MayHaveReceipts == nil || !r.isComplete() {
		return dst, false
	}
	m, err := peer.As[*wire.Receipts](wire.Decode(wire.KindReceipts, payload))
	if err != nil || r.mayHaveReceipts(m.Key, m.IDs) {
		return dst, false
	}
	return new(wire.ReceiptsReply).AppendTo(dst), true
}

// Receipts answers a [wire.Receipts]. If it finds any, it also returns the key's object. It reads that last,
// so that the object includes the writes of the receipts.
func (r *Replica) Receipts(m *wire.Receipts) (*wire.ReceiptsReply, error) {
	state := r.KeyCompleteness(m.Target)
	reply := &wire.ReceiptsReply{Unsure: !state.Counts(), CatchingUp: state.CatchingUp()}
	var err error
	if reply.Receipts, err = r.opts.Store.Receipts(Ref(r.opts.View(), m.Target, ""), m.IDs); err != nil {
		return nil, fmt.Errorf("receipts: %w", err)
	}
	if len(reply.Receipts) == 0 {
		return reply, nil
	}
	// An unreadable object does not invalidate the receipts. The caller reads it from other nodes.
	if o, err := r.Read(m.Target, true); err == nil && !o.IsZero() {
		reply.Object = causal.AppendObject(nil, o)
	}
	return reply, nil
}
