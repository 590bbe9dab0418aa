package coordinator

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
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

// wantsBriefReply reports whether the node to which w is forwarded may leave the values out of its reply.
// The reply to a plain write of a small value is as a rule small anyway.
func (w *write) wantsBriefReply() bool {
	mayBeLarge := w.exact || len(w.Value.Bytes) >= causal.MinPackedBytes
	return mayBeLarge && !w.ReturnValue
}

// withoutLargeValues returns out with a brief result in place of a large object. It does the same for siblings with
// different deadlines: the key's deadline then depends on past versions, which a reply does not have.
func (w *write) withoutLargeValues(out outcome) outcome {
	isLarge := out.object.ValueBytes() >= causal.MinPackedBytes || out.object.HasManyOperations()
	if !isLarge && !out.object.ExpiresApart() {
		return out
	}
	resp := w.response(out)
	out.brief = &wire.BriefResult{ETag: resp.ETag, ExpiresMs: resp.ExpiresMs}
	out.object = causal.Object{}
	return out
}
