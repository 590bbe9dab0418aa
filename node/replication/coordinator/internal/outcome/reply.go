package outcome

// Three messages of a request would carry a large value, and this file keeps it out of each of them:
//
//   - A write is replicated as a delta from the value that its coordinator had before.
//   - A read names the values that the reader has, and replicas answer with a delta from one of them.
//   - The reply to a forwarded write has the ETag in place of the values, unless the client wants them.
//
// No node remembers what another has: a replica that lacks the source of a write refuses it, like any partial
// object (replicas/partialobject.go).
//
// For example, n2 forwards an operation on 100 KB to n1. n1 reads with a:7, and n3 answers with a hash. n1
// stores a:8, sends it to n2 and n3 as a delta from a:7, and tells n2 the new ETag.

import (
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/learn"
)

// WantsBriefReply reports whether the node to which w is forwarded may leave the values out of its reply.
// The reply to a plain write of a small value is as a rule small anyway.
func WantsBriefReply(w *learn.State) bool {
	mayBeLarge := w.Exact || len(w.Value.Bytes) >= causal.MinPackedBytes
	return mayBeLarge && !w.ReturnValue
}

// WithoutLargeValues returns out with a brief result in place of a large object. It does the same for siblings with
// different deadlines: the key's deadline then depends on past versions, which a reply does not have.
func (b *Builder) WithoutLargeValues(w *learn.State, out Outcome) Outcome {
	isLarge := out.Object.ValueBytes() >= causal.MinPackedBytes || out.Object.HasManyOperations()
	if !isLarge && !out.Object.ExpiresApart() && !out.Object.NeedsMergeForDeadline() {
		return out
	}
	out.Result = b.Response(w, out).Result
	out.isBrief = true
	out.Object = causal.Object{}
	return out
}

// Reply encodes the outcome for the node that has forwarded the write.
func (out Outcome) Reply() *wire.ChangeReply {
	return &wire.ChangeReply{Result: out.Result, Object: causal.AppendObject(nil, out.Object.WithoutPast()), Own: out.OwnVersionOnly, Brief: out.isBrief}
}

// Decode decodes the reply to a forwarded write.
func Decode(m wire.Message) (Outcome, error) {
	reply, err := peer.As[*wire.ChangeReply](m, nil)
	if err != nil {
		return Outcome{}, err
	}
	o, err := causal.DecodeObject(reply.Object)
	return Outcome{Result: reply.Result, Object: o, OwnVersionOnly: reply.Own, isBrief: reply.Brief}, err
}
