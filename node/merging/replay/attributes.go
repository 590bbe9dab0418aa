package replay

import (
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// WithAttributes returns value with the deadline and the metadata that a request with these flags leaves a key with. current
// is the key's value before the request. own has the attributes that the request sets, or gives to a value that it creates.
func WithAttributes(value, current, own causal.Value, flags causal.WriteFlags) causal.Value {
	if value.Deleted {
		return value.Tombstone()
	}
	value.ExpiresMs, value.OwnTTL, value.Metadata = own.ExpiresMs, own.OwnTTL, own.Metadata
	if current.Deleted {
		return value
	}
	if flags.Has(causal.KeepsMetadata) {
		value.Metadata = current.Metadata
	}
	// The renewal of the keyspace's ttl yields to a deadline that a client has chosen.
	keeps := flags.Has(causal.KeepsDeadline) || (flags.Has(causal.RenewsDeadline) && current.OwnTTL)
	if keeps || (flags.Has(causal.ExtendsDeadline) && isEarlier(own.ExpiresMs, current.ExpiresMs)) {
		value.ExpiresMs, value.OwnTTL = current.ExpiresMs, current.OwnTTL
	}
	return value
}

// isEarlier compares two deadlines, where 0 means never.
func isEarlier(a, b uint64) bool { return a != b && causal.EarlierDeadline(a, b) == a }

// attributesAfter is WithAttributes for the stored write w.
func attributesAfter(r *fork.Merger, value, current causal.Value, w version) causal.Value {
	flags := w.Change().Flags
	if w.Deleted && !w.IsOperation() { // a part of the value has survived
		return WithAttributes(value, current, current, 0)
	}
	own := ownAttributes(w)
	mayShorten := !flags.Has(causal.KeepsDeadline|causal.ExtendsDeadline) && !current.Deleted && isEarlier(own.ExpiresMs, current.ExpiresMs)
	// Only a write of storage format 9 whose coordinator had its base says whether it extends the deadline.
	if mayShorten && !w.IsReset() && (!w.IsRequest() || w.Kind() == causal.KindWrite) {
		read := r.LargestWithin(w.Seen.Minus(w.Label)).Value
		if (read.Deleted && !w.IsRequest()) || (!read.Deleted && !isEarlier(own.ExpiresMs, read.ExpiresMs)) {
			flags |= causal.ExtendsDeadline
		}
	}
	return WithAttributes(value, current, own, flags)
}

// ownAttributes returns the attributes that w gives to a key without a value. Those that it has kept belong to a value that is
// gone then.
func ownAttributes(w version) causal.Value {
	if request, found := w.Request(); found {
		return request.Value
	}
	own, c := w.Value, w.Change()
	if !w.IsRequest() || c.Kind == causal.KindFromNothing || c.Kind == causal.KindNoContext {
		return own
	}
	if c.Flags.Has(causal.KeepsMetadata) {
		own.Metadata = nil
	}
	// A write that was too late from the start must not bring a value back.
	if c.Flags.Has(causal.KeepsDeadline) && !own.HasExpiredAt(w.TimeMs) {
		own.ExpiresMs, own.OwnTTL = c.DefaultExpiresMs, false
	}
	return own
}
