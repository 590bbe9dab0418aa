package classify

// The version of an exact write records what its client has meant; see [causal.WriteFlags].
// The merges of reads go by the versions alone, so all nodes agree on them.

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/plan"
)

// flagsOf returns the flags of an exact write, for classify. Those of the node that has received the request count,
// because only it has all fields of the request.
func flagsOf(r *kv.Write, t *causal.Token, p *plan.Request, cl Class) causal.WriteFlags {
	flags := r.KeptFlags
	isRevert := r.Correction != nil && r.Correction.Revert
	replacesAny := r.IfMatch == "*" && r.Token == ""
	if !r.Operation && (r.Replace || isRevert || replacesAny) {
		flags |= causal.Reset
	}
	if cl.DeletesAll && !cl.NamesState {
		flags |= causal.DeletesAll
	}
	// A retry whose own TTL has passed must not take concurrent writes with it.
	if r.RetryAge > 0 && !r.Operation && !r.Value.Deleted && p.HasExpired(r.Value) {
		flags |= causal.KeepsDeadline
	}
	return flags | creationFlags(r, t, p)
}

// creationFlags returns the flags of a put that creates a key, as that of a client's update does. It comes before all
// concurrent writes, so it must not overrule their attributes with those that it has merely left out. A replacement
// does set them, or a late change could bring back those of a deleted value.
func creationFlags(r *kv.Write, t *causal.Token, p *plan.Request) (flags causal.WriteFlags) {
	isUpdate := r.RefuseIfGone || r.MarkIfGone
	creates := r.IfNoneMatch || (isUpdate && t.Kind == causal.TokenNothing)
	if !creates || r.Operation || r.Value.Deleted || r.Replace || r.Correction != nil {
		return 0
	}
	if len(r.Value.Metadata) == 0 {
		flags |= causal.KeepsMetadata
	}
	switch {
	case r.TTL != nil || r.Value.OwnTTL:
		// The client has chosen the deadline.
	case p.Keyspace.TTL > 0:
		flags |= causal.RenewsDeadline
	case r.Value.ExpiresMs == 0:
		flags |= causal.KeepsDeadline
	}
	return flags
}
