// Package outcome answers a write that has been stored. The node that coordinates the write returns an [Outcome]. The node
// that has received the request, which may be another one, turns it into the client's response.
package outcome

import (
	"context"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/stats"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
)

// A Builder builds the outcomes and responses of one node. It is safe for concurrent use.
type Builder struct {
	Tokens   *tokens.Sealer
	Viewer   *view.Viewer
	Replicas *replicas.Client
	Peers    *calls.Peers
	Merger   *conflict.Merger
	Stats    *stats.Counters
}

// Outcome is the result of a successful write, on this node or another.
type Outcome struct {
	// Result lacks ETag and ExpiresMs, which follow from object, unless isBrief is set. Its Token does not cover
	// siblings, which the client has not seen.
	kv.Result
	// object is the coordinator's copy right after the write, unless OwnVersionOnly is set.
	Object causal.Object
	// isBrief means that the node to which the write was forwarded has completed Result, and has left out object.
	isBrief bool
	// OwnVersionOnly means that object holds only the version that this request has made, or nothing if
	// that version is gone. An operation and a retry are answered from that version, because other
	// writes may have followed it.
	OwnVersionOnly bool
	// dot is that of an exact put or delete. It does not leave the coordinator.
	Dot causal.Dot
	// FetchOwnVersion, if not nil, returns the value for object from the version log. It is set only
	// between the key's queue and queue.WithOwnVersion.
	FetchOwnVersion func(context.Context) causal.Object
}

// Unchanged returns the outcome of a delete that has found nothing to delete.
func Unchanged(token string) Outcome { return Outcome{Result: kv.Result{Token: token}} }

// withheld returns the response to a write with return=value whose value cannot be shown.
func (out *Outcome) withheld() view.Response {
	return view.Response{Result: kv.Result{Token: out.Token}, Withheld: true}
}

// WithholdValue makes the response have no value, ETag or deadline.
func (out *Outcome) WithholdValue() {
	out.Object = causal.Object{}
	out.OwnVersionOnly = true
	out.FetchOwnVersion = nil
}

// Plain returns the outcome of a stored write that is not exact.
func (b *Builder) Plain(p plan.Request, written replica.Written) Outcome {
	out := Outcome{Object: written.Object}
	out.Token = b.Tokens.Encode(p, tokens.Plain(written.Seen), written.Object)
	return out
}

// Exact returns the outcome of a stored write that a replay.Planner has planned.
func (b *Builder) Exact(p plan.Request, planned replay.Planned, written replica.Written) Outcome {
	b.Stats.Reuses.Note(p.Keyspace.Name, planned.Inexact, b.Viewer.Now())
	token := planned.Token(p.Visible(written.Object), written.Minted)
	out := Outcome{Object: written.Object, Dot: planned.StoredDot(written.Minted)}
	out.Token = b.Tokens.Encode(p, token, written.Object)
	out.Inexact = planned.Inexact
	out.Replayed = planned.Retry
	out.Deferred = planned.Deferred(written.Minted)
	return out
}
