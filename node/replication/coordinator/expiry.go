package coordinator

import (
	"context"
	"slices"
	"time"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// ExpiryClock is the cluster's time for deadlines. Package node/model/clock describes the methods.
type ExpiryClock interface {
	DeadlineMs(ttl time.Duration) uint64
	ExpiryMs() uint64
}

// overdueMarginMs puts a deadline so far into the past that nodes whose time is a little behind agree that it has passed.
const overdueMarginMs = 1000

// setDeadline converts the TTL of a client's write into an expiry deadline, which no other node changes.
func (w *write) setDeadline() {
	if w.hasDeadline {
		return
	}
	// OwnTTL tells a later put with Keep.TTL that the deadline is the client's choice, and not the
	// keyspace's default. It tells a merge the same about an operation that has not read a deadline.
	overridesDefault := w.TTL != nil || w.Value.ExpiresMs != 0
	w.Value.OwnTTL = overridesDefault && (w.p.Keyspace.TTL > 0 || w.Operation)
	if w.Value.Deleted || w.Value.ExpiresMs != 0 {
		return
	}
	w.keepDeadline = w.Operation && w.TTL == nil
	ttl := w.p.Keyspace.TTL
	if w.TTL != nil {
		ttl = *w.TTL
	}
	if ttl <= 0 {
		return
	}
	switch hasPassed := w.RetryAge >= ttl; {
	case !w.buildsOnPresentValue(), hasPassed && w.keepDeadline:
		// The deadline applies only to a value that the write brings or creates. It counts from the first attempt, so
		// that a retry does not revive that value.
		ttl -= w.RetryAge
	case hasPassed && !w.hasCondition(): // with a condition, the vote finds an earlier attempt
		w.keepDeadline = true // see isOverdue
	}
	w.Value.ExpiresMs = w.c.settings.Expiry.DeadlineMs(ttl)
}

// buildsOnPresentValue reports whether a write changes the value that the key has now. Other clients may have written
// that value since the first attempt, so the age of a retry must not shorten its life.
func (ch change) buildsOnPresentValue() bool {
	return !ch.IfNoneMatch && (ch.Operation || ch.hasCondition())
}

// isOverdue reports whether an operation has a TTL of its own, which has passed since its first attempt. It gives that
// TTL to a value that it finds. A value that it creates expires at once, because its first attempt may have expired on
// nodes that it cannot reach.
func (ch change) isOverdue() bool { return ch.keepDeadline && ch.Value.OwnTTL }

// withAttributes gives the result of an operation the deadline and metadata of the request or, where
// that has none, those of the current value. nowMs is the time at which deadlines are evaluated.
func (ch change) withAttributes(result, current causal.Value, nowMs uint64) causal.Value {
	if result.Deleted {
		return result.Tombstone()
	}
	result.ExpiresMs, result.OwnTTL, result.Metadata = ch.Value.ExpiresMs, ch.Value.OwnTTL, ch.Value.Metadata
	switch {
	case ch.isOverdue() && current.Deleted:
		result.ExpiresMs = nowMs - overdueMarginMs
	case ch.keepDeadline && !ch.isOverdue() && !current.Deleted:
		result.ExpiresMs, result.OwnTTL = current.ExpiresMs, current.OwnTTL
	}
	if len(result.Metadata) == 0 {
		result.Metadata = current.Metadata
	}
	return result
}

// storedDeadline returns the expiry time to report for a write. o is the object after the write, as readers see it.
// For a retry, it returns the earlier deadline that the first attempt stored.
func (w *write) storedDeadline(o causal.Object, isRetry bool) uint64 {
	switch {
	case w.Operation:
		return w.c.deadlineOfKey(w.ctx, &w.p, o)
	case !w.exact || w.Value.Deleted:
		return w.Value.ExpiresMs
	}
	ms := w.Value.ExpiresMs
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired && v.Change().ID == w.id }); i >= 0 {
		ms = o.Versions[i].ExpiresMs
	} else if o.HasValue() {
		ms = w.c.deadlineOfKey(w.ctx, &w.p, o)
	}
	if isRetry {
		return causal.EarlierDeadline(ms, w.Value.ExpiresMs)
	}
	return ms
}

// deadlineOfKey returns the deadline that a read of o reports, without running the resolver. o is the key as readers
// see it. Only siblings with different deadlines can need the version log.
func (c *Coordinator) deadlineOfKey(ctx context.Context, p *requestPlan, o causal.Object) uint64 {
	if !o.ExpiresApart() || !c.settings.Merger.Exact(p.Policy) {
		return o.Deadlines().LastMs
	}
	return replay.Deadline(o.WithoutMarkers(), c.replicas.NewLog(ctx, &p.Plan))
}

// deadlineOfFirstAttempt returns the deadline that the key had when an exact put was stored as first. That is the put's
// own, unless it has been merged with a write that has set a later one. o is the key as readers see it now.
func (c *Coordinator) deadlineOfFirstAttempt(ctx context.Context, p *requestPlan, first *causal.Version, o causal.Object) uint64 {
	// next is the earliest version that has seen the put. Each version comes before those that it has seen.
	var next *causal.Version
	for v := range o.All() {
		includesPut := v.History != nil && first.Label.SubsetOf(v.History.Seen.All())
		isPut := v.Label.Equal(first.Label)
		isCurrent := includesPut && isPut && !v.Live.Empty()
		switch {
		case isCurrent && v.Deleted:
			return v.ExpiresMs // it has expired
		case isCurrent:
			return c.deadlineOfKey(ctx, p, o)
		case includesPut && !isPut:
			next = v
		}
	}
	// A checkpoint has stored the deadline of the merge. Any other successor is a later write.
	isMerged := next != nil && next.Change().Kind == causal.KindCheckpoint && !next.Deleted
	if isMerged && causal.EarlierDeadline(first.ExpiresMs, next.ExpiresMs) == first.ExpiresMs {
		return next.ExpiresMs
	}
	return first.ExpiresMs
}
