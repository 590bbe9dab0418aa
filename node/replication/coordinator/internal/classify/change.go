package classify

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// Change is a write request with its context decoded and its class decided; see package accept.
type Change struct {
	kv.Write
	Class
	// ClientContext is the decoded form of Token.
	ClientContext causal.Token
	// id identifies the write in its version and in its receipt. All attempts of a request have the same.
	ID causal.WriteID
	// ForgottenMs is replay.Write.ForgottenMs for a write with DeletesAll.
	ForgottenMs uint64
	// SeemsFirstAttempt is true if the client has stated no RetryAge. Only the node that has received the request knows.
	SeemsFirstAttempt bool
	// isCompared is true once the coordinator has found an earlier request with the same id and body; see direct/retry.go.
	isCompared bool
}

// SetToken gives the write a context that this node has made for it. That changes its class: a
// delete now knows what it deletes, so only a condition still needs the key's value.
func (ch *Change) SetToken(token string) {
	ch.Token = token
	ch.DeletesCurrent = false
	if ch.Kind == KindDelete {
		ch.Quorum = QuorumUnneeded
	}
}

// HasExactContext reports whether the write is exact, and has the context of a keyspace with exact merges.
func (ch Change) HasExactContext() bool { return ch.Exact && ch.ClientContext.Exact() }
