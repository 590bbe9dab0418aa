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
//
// A put with another TTL or other metadata is no retry either, and gets 409. It has the same id, which must not change
// because attempts can meet nodes of two releases. So the receipt has a hash of the attributes in place of that of the body.

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/schema"
)

// IsContextCondition reports whether the context of a client's request is a condition. A condition that names a state
// of the key takes its place.
func IsContextCondition(r *kv.Write, p *plan.Request) bool {
	return r.Token != "" && !r.Operation && !r.Replace && !r.HasStateCondition() && plan.ChecksContexts(p) && plan.NeedsCondition(p)
}

// isNamedByContext reports whether only the context and the body identify the retries of a write under lww.
func isNamedByContext(r *kv.Write) bool { return r.IfUnchanged && r.IdempotencyKey == "" }

// HashAttributes returns kv.Write.AttributesHash for a request as its client has sent it. The deadline and the kept
// attributes that the node then gives it can differ between attempts. Receipts store the hash, so it must not change.
func HashAttributes(r *kv.Write, p *plan.Request) uint64 {
	// A node of 0.16 would refuse a retry because of such a receipt.
	if !isNamedByContext(r) || r.Value.Deleted || !p.View.Allows(schema.Format9) {
		return 0
	}
	ttl := int64(-1)
	if r.TTL != nil {
		ttl = int64(*r.TTL)
	}
	text := fmt.Appendf(nil, "%d %d %t %d %t", ttl, r.Value.ExpiresMs, r.Keep.TTL, r.Keep.ExpiresMs, r.Keep.Metadata)
	for _, f := range r.Value.Metadata {
		text = fmt.Appendf(text, "\n%s:%s", f.Name, f.Value) // neither can have a line break
	}
	sum := sha256.Sum256(text)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// hasOtherAttributes compares a put with the Request of its receipt. If one of the two attempts has come through a node
// without storage format 9, nothing shows a difference, and the put counts as a retry.
func (ch *Change) hasOtherAttributes(first uint64) bool {
	return ch.AttributesHash != 0 && first != ch.AttributesHash && first != requestHash(ch.Value)
}

func contextReused() error {
	return &problem.Error{
		Code: problem.StaleContext,
		Detail: "a write with this context and body, but another TTL or other metadata, has changed the key; " +
			"send the context of its response or of a new read, or overwrite the key: send no context, or X-Dynamo-Replace: true",
	}
}
