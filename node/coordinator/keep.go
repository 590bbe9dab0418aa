package coordinator

import (
	"context"
	"slices"
	"time"

	"dynamo/node/causal"
)

// keepAttributes gives a put the attributes that ch.Keep selects. It runs on the node that received
// the request, so the write is an ordinary put for all others.
func (c *Coordinator) keepAttributes(ctx context.Context, p plan, ch *change) error {
	o, complete, err := c.readReplaced(ctx, p, ch.context.Seen)
	if err != nil {
		return AsError(err)
	}
	old, found := replacedAttributes(p.visible(o), ch.context.Seen)
	if ch.Keep.Metadata && found && complete && !old.Deleted {
		ch.Value.Metadata = old.Metadata
	}
	switch hasDefault := p.keyspace.TTL > 0; {
	case !ch.Keep.TTL:
	case !hasDefault && !(found && complete):
		ch.Value.ExpiresMs = ch.Keep.ExpiresMs
	case !complete && slices.ContainsFunc(p.list, c.unreachable):
		return historyUnreachable() // the client cannot tell whether the deadline is the value's own
	case !hasDefault || old.OwnTTL:
		ch.Value.ExpiresMs, ch.Value.OwnTTL = old.ExpiresMs, old.OwnTTL
	}
	return nil
}

// readReplaced returns the key as it is before a put with the given context. complete reports whether
// it includes all that the client has seen.
func (c *Coordinator) readReplaced(ctx context.Context, p plan, seen causal.Basis) (o causal.Object, complete bool, err error) {
	if seen.IsZero() {
		o, err = c.read(ctx, p)
		return o, true, err
	}
	if o, ok := c.localCopyCovers(p, seen, ""); ok {
		return o, true, nil
	}
	// A read that hangs must leave time for the write.
	ctx, cancel := context.WithTimeout(ctx, time.Until(c.deadline(ctx))/2)
	defer cancel()
	o, err = c.readAny(ctx, p, func(o causal.Object) bool { return includes(o, seen) })
	if complete = includes(o, seen); !complete && p.keyspace.TTL > 0 && (err != nil || ctx.Err() != nil) {
		return o, false, historyUnreachable()
	}
	return o, complete, nil
}

// replacedAttributes returns the attributes of the siblings that a client has seen or, if newer writes
// have replaced them, of those. If the value has expired since, it returns the marker, whose deadline
// keeps the put from reviving the key.
func replacedAttributes(o causal.Object, seen causal.Basis) (_ causal.Value, found bool) {
	values := slices.DeleteFunc(slices.Clone(o.Versions), func(v causal.Version) bool { return v.Deleted })
	all := seen.All()
	if own := slices.DeleteFunc(slices.Clone(values), func(v causal.Version) bool { return !v.Live.SubsetOf(all) }); len(own) > 0 {
		values = own
	}
	if len(values) > 0 {
		return causal.Value{}.WithAttributesOf(values...), true
	}
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired }); i >= 0 && !seen.IsZero() {
		return o.Versions[i].Value, true
	}
	return causal.Value{}, false
}
