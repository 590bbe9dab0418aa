package coordinator

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
)

// keepAttributes gives a put the attributes that w.Keep selects. It runs on the node that received
// the request, so the write is an ordinary put for all others.
func (w *write) keepAttributes() error {
	o, complete, err := w.readReplaced()
	if err != nil {
		return AsError(err)
	}
	old, found := replacedAttributes(w.p.visible(o), w.clientContext.Seen)
	known := found && complete
	// Without the value, only the attributes that the client has sent along can be kept.
	mayLose := (w.Keep.TTL && w.Keep.ExpiresMs == 0) || (w.Keep.Metadata && len(w.Value.Metadata) == 0)
	if !complete && mayLose && !w.p.isMajority(w.c.settings.Members.Reachable) {
		if !w.p.sloppy {
			return historyUnreachable()
		}
		w.partial = true
	}
	if w.Keep.Metadata && known && !old.Deleted {
		w.Value.Metadata = old.Metadata
	}
	if !w.Keep.TTL {
		return nil
	}
	hasDefaultTTL := w.p.keyspace.TTL > 0
	switch {
	case !hasDefaultTTL && !known:
		// Without a default, any deadline is the value's own, so the one that the client has read will do.
		w.Value.ExpiresMs = w.Keep.ExpiresMs
	case !complete && slices.ContainsFunc(w.p.list, w.c.peers.Unreachable):
		// With a default, only the stored version tells whether its deadline is to be kept.
		return historyUnreachable()
	case !hasDefaultTTL || old.OwnTTL:
		w.Value.ExpiresMs, w.Value.OwnTTL = old.ExpiresMs, old.OwnTTL
	}
	return nil
}

// readReplaced returns the key as it is before the put. complete reports whether it includes all that the
// client has seen.
func (w *write) readReplaced() (o causal.Object, complete bool, err error) {
	c, seen := w.c, w.clientContext.Seen
	if seen.IsZero() {
		o, err = w.readForWrite()
		return o, true, err
	}
	if o, covers := w.localCopyCoversContext(); covers {
		return o, true, nil
	}
	// A read that hangs must leave time for the write.
	ctx, cancel := context.WithTimeout(w.ctx, time.Until(c.deadline(w.ctx))/2)
	defer cancel()
	o, err = c.readAny(ctx, w.p, func(o causal.Object) bool { return includes(o, seen) })
	complete = includes(o, seen)
	readFailed := err != nil || ctx.Err() != nil
	if !complete && readFailed && w.p.keyspace.TTL > 0 {
		return o, false, historyUnreachable()
	}
	return o, complete, nil
}

// replacedAttributes returns the attributes of the siblings that a client has seen or, if newer writes
// have replaced them, of those. If the value has expired since, it returns the marker, whose deadline
// keeps the put from reviving the key.
func replacedAttributes(o causal.Object, seen causal.Basis) (_ causal.Value, found bool) {
	values := slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Deleted })
	all := seen.All()
	seenValues := slicesx.Filter(values, func(v causal.Version) bool { return v.Live.SubsetOf(all) })
	if len(seenValues) > 0 {
		values = seenValues
	}
	if len(values) > 0 {
		return causal.Value{}.WithAttributesOf(values...), true
	}
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired }); i >= 0 && !seen.IsZero() {
		return o.Versions[i].Value, true
	}
	return causal.Value{}, false
}
