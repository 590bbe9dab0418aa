package coordinator

// The version of an exact write records what its client has meant; see [causal.WriteFlags].
// The merges of reads go by the versions alone, so all nodes agree on them.

import "dynamo/node/model/causal"

// setFlags gives an exact put its flags. It follows classify and keepAttributes on the node that has received the request.
func (w *write) setFlags() {
	if !w.exact {
		w.flags = 0
		return
	}
	isRevert := w.correction != nil && w.correction.Revert
	replacesAny := w.IfMatch == "*" && w.Token == ""
	if !w.Operation && (w.Replace || isRevert || replacesAny) {
		w.flags |= causal.Reset
	}
	if w.deletesAll && !w.namesState() {
		w.flags |= causal.DeletesAll
	}
	// A retry whose own TTL has passed must not take concurrent writes with it.
	if w.RetryAge > 0 && !w.Operation && !w.Value.Deleted && w.p.HasExpired(w.Value) {
		w.flags |= causal.KeepsDeadline
	}
	w.flags |= w.creationFlags()
	w.addReceiptForDeadline()
}

// creationFlags returns the flags of a put that creates a key, as that of a client's update does. It comes before all
// concurrent writes, so it must not overrule their attributes with those that it has merely left out. A replacement
// does set them, or a late change could bring back those of a deleted value.
func (w *write) creationFlags() (flags causal.WriteFlags) {
	isUpdate := w.RefuseIfGone || w.MarkIfGone
	creates := w.IfNoneMatch || (isUpdate && w.clientContext.Kind == causal.TokenNothing)
	if !creates || w.Operation || w.Value.Deleted || w.Replace || w.correction != nil {
		return 0
	}
	if len(w.Value.Metadata) == 0 {
		flags |= causal.KeepsMetadata
	}
	switch {
	case w.TTL != nil || w.Value.OwnTTL:
		// The client has chosen the deadline.
	case w.p.Keyspace.TTL > 0:
		flags |= causal.RenewsDeadline
	case w.Value.ExpiresMs == 0:
		flags |= causal.KeepsDeadline
	}
	return flags
}

// addReceiptForDeadline makes a put with a deadline leave a receipt, although it has no idempotency key. Its version is
// dropped when the key expires, and a retry would then bring the value back. The context decides, so that all
// attempts agree.
func (w *write) addReceiptForDeadline() {
	if w.kind == kindDirect && w.exact && w.clientContext.TagsWrites && w.Value.ExpiresMs != 0 {
		w.keyed = true
	}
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
