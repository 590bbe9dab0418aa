package view

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
)

// CheckConditions checks the conditions of a write. A read of o shows resp. The ETag of the siblings names
// the same versions as that of their merge, so both match.
func CheckConditions(p plan.Request, req kv.Write, o causal.Object, resp Response) error {
	exists := resp.Found()
	if req.IfNoneMatch && exists {
		return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key exists"}
	}
	switch {
	case !req.RequiresETag():
		// There is no If-Match.
	case exists && (req.IfMatch == "*" || req.AllowsETag(ETag(p, o, false))):
		// If-Match names the value.
	case !resp.Expired && len(p.Shown(o).WithoutMarkers().Versions) > 1 && req.AllowsETag(ETag(p, o, true)):
		// If-Match names the siblings, as a read with resolve=false or a failed merge shows them.
	case len(req.IfMatchAny) > 0:
		return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key has none of the ETags in If-Match"}
	case req.IfMatch == "*":
		return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key has no value"}
	default:
		return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key's ETag is not " + req.IfMatch}
	}
	return nil
}

// WithoutIdleTombstones returns o without its tombstones if a condition names the state before they
// appeared, and a read still shows the same value. Garbage collection may have removed a tombstone from
// a majority, so that the next conditional write did not supersede it, but not from the other replicas.
func WithoutIdleTombstones(p plan.Request, req kv.Write, o causal.Object, shown *causal.Value) causal.Object {
	if !req.RequiresETag() || len(o.Versions) < 2 || shown == nil {
		return o
	}
	rest := causal.Object{Versions: slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Deleted })}
	if len(rest.Versions) == 1 && rest.Versions[0].SameContent(shown) && req.AllowsETag(ETag(p, rest, false)) {
		return rest
	}
	return o
}

// ETag hashes the inputs of a response: the siblings and, if they are merged, the resolver and the
// known ancestors. It ignores the context, so it is the same on every replica with these versions.
func ETag(p plan.Request, o causal.Object, raw bool) string {
	o = p.Visible(o).WithoutMarkers()
	var buf [256]byte
	all := AppendLabels(buf[:0], o.Versions)
	if len(o.Versions) > 1 && !raw {
		all = append(all, p.Policy.Module[:]...)
		for label, resolver := range o.PastLabels() {
			all = appendLabel(all, label, resolver)
		}
	}
	return HashETag(all)
}

// HashETag returns the ETag that stands for b, with its quotes.
func HashETag(b []byte) string {
	sum := sha256.Sum256(b)
	var tag [26]byte
	tag[0], tag[25] = '"', '"'
	hex.Encode(tag[1:], sum[:12])
	return string(tag[:])
}

// AppendLabels appends what identifies the versions in an ETag.
func AppendLabels(all []byte, vs []causal.Version) []byte {
	for i := range vs {
		all = appendLabel(all, vs[i].Label, vs[i].Resolver)
	}
	return all
}

func appendLabel(all []byte, label causal.Dots, resolver causal.Provenance) []byte {
	b := make([]byte, 0, 256)
	for _, r := range label {
		b = causal.AppendActor(b, r.Actor)
		b = binary.AppendUvarint(b, r.From)
		b = binary.AppendUvarint(b, r.To)
	}
	all = append(binary.AppendUvarint(all, uint64(len(b))), b...)
	return append(all, resolver.SHA256[:]...)
}
