package replica

import (
	"errors"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// ErrHasReceipt means that a write with RefuseRetry has found the receipt of an earlier attempt. Nothing
// was stored.
var ErrHasReceipt = errors.New("replica: an earlier attempt of the write has left a receipt")

func (r *Replica) serveReceiptsCheck(m *wire.ReceiptsCheck) (*wire.ReceiptsCheckReply, error) {
	view := r.opts.View()
	states := make([]wire.ReceiptState, len(m.Writes))
	ids := make([]causal.WriteID, 1)
	for i, w := range m.Writes {
		// Check this first. A node that became complete after the lookup may have got the receipt meanwhile.
		state := r.KeyCompleteness(w.Target)
		ids[0] = w.ID
		var found []causal.Receipt
		var err error
		if r.mayHaveReceipts(w.Key, ids) {
			found, err = r.opts.Store.Receipts(Ref(view, w.Target, ""), ids)
		}
		switch {
		case err != nil || len(found) > 0:
			states[i] = wire.ReceiptPresent
		case !state.Counts():
			states[i] = wire.ReceiptUnsure
		case state.CatchingUp():
			states[i] = wire.ReceiptCatchingUp
		}
	}
	return &wire.ReceiptsCheckReply{States: states}, nil
}

// checkFirstAttempt implements Write.RefuseRetry. It runs under the key's lock, so of two attempts that
// reach this node at the same time, only one passes.
func (r *Replica) checkFirstAttempt(ref store.Ref, w *Write) error {
	if !w.RefuseRetry {
		return nil
	}
	for _, receipt := range w.Receipts {
		// A damaged block must not block writes. The lookup before the write has asked the other primaries.
		found, _ := r.opts.Store.Receipts(ref, []causal.WriteID{receipt.ID})
		if len(found) > 0 {
			return ErrHasReceipt
		}
	}
	return nil
}
