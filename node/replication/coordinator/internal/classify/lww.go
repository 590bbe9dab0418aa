package classify

// Under lww, a write drops every version of its key. So the context of a put or delete is a condition, which holds while
// the key still shows the write that its client has read. Such a write is of KindConditional; see queue/condition.go.
//
// The node that has received the request decides that, and tells the coordinator. A coordinator also gets contexts
// that a node has made for a delete.
//
// A retry would fail the condition because of its own first attempt, so the write leaves a receipt. Without an
// idempotency key, its id is made of the body and of the nonce that each context has:
//
//	Ann and Bob each read 5, and get the nonces a and b.
//	Ann writes 6 with a      stored, with the receipt (a, 6)
//	Ann writes 6 with a      a retry, which is answered from the receipt
//	Bob writes 6 with b      409, or his increment would be lost

import (
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/plan"
)

// IsContextCondition reports whether the context of a client's request is a condition. A condition that names a state
// of the key takes its place.
func IsContextCondition(r *kv.Write, p *plan.Request) bool {
	return r.Token != "" && !r.Operation && !r.Replace && !r.HasStateCondition() && plan.ChecksContexts(p) && plan.NeedsCondition(p)
}
