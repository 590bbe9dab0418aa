package coordinator

// Under lww, a write drops every version of its key. So the context of a put or delete is a condition, which holds while
// the key still shows the write that its client has read. Such a write is of kindConditional; see condition.go.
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
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// needsCondition reports whether a write that changes the value of a read must be conditional. Under lww, nothing else
// keeps a concurrent change. But a W that is local or below a majority asks for speed and availability, which a
// condition would cost.
func needsCondition(p *requestPlan) bool {
	return p.Policy.Conflict == config.PolicyLWW && !p.LocalW && p.W >= p.majority()
}

// checksContexts reports whether the contexts of the keyspace can be conditions, and therefore have a nonce.
func checksContexts(p *requestPlan) bool {
	return p.Policy.Conflict == config.PolicyLWW
}

// isContextCondition reports whether the context of a client's request is a condition. A condition that names a state
// of the key takes its place.
func isContextCondition(r *WriteRequest, p *requestPlan) bool {
	namesState := (r.requiresETag() && r.IfMatch != "*") || r.IfNoneMatch || r.correction != nil
	return r.Token != "" && !r.Operation && !r.Replace && !namesState && checksContexts(p) && needsCondition(p)
}

// checkUnchanged checks the condition of a context on o, of which a read shows resp.
func (c *Coordinator) checkUnchanged(p *requestPlan, t *causal.Token, o causal.Object, resp Response) error {
	if p.Policy.Conflict == config.PolicyLWW {
		o = o.Last() // a write that has lost is no change
	}
	hasReadNothing := t.Absent || t.Kind == causal.TokenNothing || t.Seen.IsZero()
	// Garbage collection may have removed a tombstone from the replicas that the client has read, but not from all.
	collectedBeforeMs := t.IssuedMs - min(t.IssuedMs, uint64(c.contextLifetime().Milliseconds()))
	for i := range o.Versions {
		v := &o.Versions[i]
		isSeen := t.Seen.Covers(causal.Object{Versions: o.Versions[i : i+1]})
		isLeftOver := hasReadNothing && !resp.Found() && v.TimeMs < collectedBeforeMs
		// A purge keeps the dots of the versions that it erases.
		if (!isSeen && !isLeftOver) || (v.Purged() && !hasReadNothing) {
			return &problem.Error{
				Code: problem.StaleContext,
				Detail: "the key has changed since this context was issued, and the write would undo that; read the key again, " +
					"or overwrite it: send no context, or a PUT with X-Dynamo-Replace: true",
			}
		}
	}
	return nil
}

// contextNeedsMajority explains a missing quorum to a client that may not know of its condition.
const contextNeedsMajority = "; under lww, a context is a condition, which needs a majority of the key's primaries"
