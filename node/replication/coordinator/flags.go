package coordinator

// The version of an exact write records what its client has meant; see [causal.WriteFlags].
// The merges of reads go by the versions alone, so all nodes agree on them.

import "dynamo/node/model/causal"

// flagsOf returns the flags of an exact write, for classify. Those of the node that has received the request count,
// because only it has all fields of the request.
func flagsOf(r *WriteRequest, t *causal.Token, p *requestPlan, cl class) causal.WriteFlags {
	flags := r.keptFlags
	isRevert := r.correction != nil && r.correction.Revert
	replacesAny := r.IfMatch == "*" && r.Token == ""
	if !r.Operation && (r.Replace || isRevert || replacesAny) {
		flags |= causal.Reset
	}
	if cl.deletesAll && !cl.namesState {
		flags |= causal.DeletesAll
	}
	// A retry whose own TTL has passed must not take concurrent writes with it.
	if r.RetryAge > 0 && !r.Operation && !r.Value.Deleted && p.HasExpired(r.Value) {
		flags |= causal.KeepsDeadline
	}
	return flags | creationFlags(r, t, p)
}

// orderFlag returns the flag that the node which stores a write adds to those of its class. A redo gets none, because it
// makes up for earlier merges. A fork in time order must therefore keep its value; see replay/formats.go.
func (w *write) orderFlag() causal.WriteFlags {
	if isRedo := w.correction != nil && !w.correction.Revert; isRedo || w.c.settings.Unordered {
		return 0
	}
	return causal.InTimeOrder
}

// creationFlags returns the flags of a put that creates a key, as that of a client's update does. It comes before all
// concurrent writes, so it must not overrule their attributes with those that it has merely left out. A replacement
// does set them, or a late change could bring back those of a deleted value.
func creationFlags(r *WriteRequest, t *causal.Token, p *requestPlan) (flags causal.WriteFlags) {
	isUpdate := r.RefuseIfGone || r.MarkIfGone
	creates := r.IfNoneMatch || (isUpdate && t.Kind == causal.TokenNothing)
	if !creates || r.Operation || r.Value.Deleted || r.Replace || r.correction != nil {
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

// operationFlags returns the flags for the result of an operation; see withAttributes.
func (ch change) operationFlags() (flags causal.WriteFlags) {
	if ch.keepDeadline {
		flags |= causal.KeepsDeadline
	}
	if len(ch.Value.Metadata) == 0 {
		flags |= causal.KeepsMetadata
	}
	return flags
}
