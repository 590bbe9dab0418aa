package outcome

import (
	"context"
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
)

// storedDeadline returns the expiry time to report for a write. o is the object after the write, as readers see it.
// For a retry, it returns the earlier deadline that the first attempt stored.
func (b *Builder) storedDeadline(w *learn.State, o causal.Object, isRetry bool) uint64 {
	switch {
	case w.Operation:
		return b.deadlineOfKey(w.Ctx, &w.Plan, o)
	case !w.Exact || w.Value.Deleted:
		return w.Value.ExpiresMs
	}
	ms := w.Value.ExpiresMs
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired && v.Change().ID == w.ID }); i >= 0 {
		ms = o.Versions[i].ExpiresMs
	} else if o.HasValue() {
		ms = b.deadlineOfKey(w.Ctx, &w.Plan, o)
	}
	if isRetry {
		return causal.EarlierDeadline(ms, w.Value.ExpiresMs)
	}
	return ms
}

// deadlineOfKey returns the deadline that a read of o reports, without running the resolver. o is the key as readers
// see it. Only siblings with different deadlines can need the version log.
func (b *Builder) deadlineOfKey(ctx context.Context, p *plan.Request, o causal.Object) uint64 {
	if (!o.ExpiresApart() && !o.NeedsMergeForDeadline()) || !b.Merger.Exact(p.Policy) {
		return o.Deadlines().LastMs
	}
	o = o.WithoutMarkers()
	return replay.New(o, b.Replicas.NewLog(ctx, &p.Plan), replay.Resolver{}).Attributes(o.Versions).ExpiresMs
}

// deadlineOfFirstAttempt returns the deadline that the key had when an exact put was stored as first. That is the put's
// own, unless it has been merged with a write that has set a later one. o is the key as readers see it now.
func (b *Builder) deadlineOfFirstAttempt(ctx context.Context, p *plan.Request, first *causal.Version, o causal.Object) uint64 {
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
			return b.deadlineOfKey(ctx, p, o)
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
