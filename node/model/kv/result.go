package kv

import "dynamo/node/model/causal"

// Result is what a client learns about its write. The response to a read has the same fields, and a value.
type Result struct {
	// Token is the causal context, sealed for the client. A key that was never written has one too.
	Token string
	ETag  string
	// ExpiresMs is the latest deadline of the values that are shown or were written, or 0 for none.
	ExpiresMs uint64
	// Inexact is the reason why the response may lack a change, as in X-Dynamo-Inexact.
	Inexact string
	// Deferred are the siblings that the response leaves out because their history is unreachable, or the write
	// itself if it is deferred.
	Deferred causal.Dots
	// Quorum is one of the scopes below, or empty for an ordinary quorum.
	Quorum string
	// Coordinator is the node with the key's queue, if the write was forwarded to it.
	Coordinator string
	// StoredMs, if not 0, is the time of the version that the write of a device has made.
	StoredMs uint64
	// Replayed means that an earlier attempt had stored the write.
	Replayed bool
}

// Values of Result.Quorum.
const (
	// ScopeLocal and ScopeGlobal tell whether a request for a local quorum has got one.
	ScopeLocal  = "local"
	ScopeGlobal = "global"
	// ScopeMajority is that of a partial read whose R is more than the majority that has answered it. It tells a
	// client that a conditional write can still get its votes.
	ScopeMajority = "majority"
)

// Scope returns the Result.Quorum of a request that may have asked for a local quorum.
func Scope(askedLocal, metLocal bool) string {
	switch {
	case !askedLocal:
		return ""
	case metLocal:
		return ScopeLocal
	}
	return ScopeGlobal
}
