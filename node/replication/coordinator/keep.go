package coordinator

import (
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// keepAttributes gives a put the attributes that w.Keep selects. It runs on the node that received
// the request, so the write is an ordinary put for all others.
func (w *write) keepAttributes() error {
	f := w.readReplaced()
	if f.readErr != nil {
		return AsError(f.readErr)
	}
	seen := w.clientContext.Seen
	complete := missingDots(f.Object, seen).Empty()
	if f.Partial && !complete && !w.p.Sloppy {
		return historyUnreachable()
	}
	// Even a majority lacks a version that has reached only one replica.
	isUnreachable := !complete && !f.AllAnswered
	lacksReadValue := isUnreachable && !w.clientContext.Absent && !w.isOverruled(f.Object)
	lacksCurrentValue := f.Partial && w.Token == ""
	if w.needsReplacedValue() && (lacksReadValue || lacksCurrentValue) {
		return attributesUnreachable()
	}
	old, found := w.replacedAttributes(w.p.Visible(f.Object))
	if w.exact && w.p.HasExpired(old) {
		old, found = w.attributesAfterDeadline(f.Object, old)
	}
	known := found && complete
	if w.Keep.Metadata {
		w.keptFlags |= causal.KeepsMetadata
	}
	if w.Keep.Metadata && known && !old.Deleted {
		w.Value.Metadata = old.Metadata
	}
	if !w.Keep.TTL {
		return nil
	}
	hasDefaultTTL := w.p.Keyspace.TTL > 0
	if hasDefaultTTL && !old.OwnTTL {
		w.keptFlags |= causal.RenewsDeadline
	} else {
		w.keptFlags |= causal.KeepsDeadline
	}
	switch {
	case !hasDefaultTTL && !known:
		// Without a default, any deadline is the value's own, so the one that the client has read will do.
		w.Value.ExpiresMs = w.Keep.ExpiresMs
	case isUnreachable:
		// With a default, only the stored version tells whether its deadline is to be kept.
		return historyUnreachable()
	case !hasDefaultTTL || old.OwnTTL:
		w.Value.ExpiresMs, w.Value.OwnTTL = old.ExpiresMs, old.OwnTTL
	}
	return nil
}

// needsReplacedValue reports whether the put is to keep an attribute that its client has not sent along.
func (w *write) needsReplacedValue() bool {
	isMissing := (w.Keep.TTL && w.Keep.ExpiresMs == 0) || (w.Keep.Metadata && len(w.Value.Metadata) == 0)
	return isMissing && !w.Keep.IsSent
}

func attributesUnreachable() error {
	const detail = "the deadline or metadata to keep may be only on unreachable nodes; repeat the write later, " +
		"or send those that you have read, with X-Dynamo-Keep-Sent: true"
	return &problem.Error{Code: problem.HistoryUnreachable, Retryable: true, Err: errHistoryUnreachable, Detail: detail}
}

// isOverruled reports whether a write that the client has not seen sets the attributes. The put then has no say.
func (w *write) isOverruled(o causal.Object) bool {
	const keeps = causal.KeepsDeadline | causal.RenewsDeadline | causal.KeepsMetadata
	seen := w.clientContext.Seen.All()
	setsAttributes := func(v causal.Version) bool {
		isWrite := !v.Deleted && v.HasChange() && v.Change().Kind.IsWrite()
		return isWrite && v.Change().Flags&keeps == 0 && !v.Live.SubsetOf(seen)
	}
	return w.exact && slices.ContainsFunc(w.p.Visible(o).Versions, setsAttributes)
}

// attributesAfterDeadline returns the attributes to keep if the deadline of old has passed. That deadline makes the
// put expire at once, which is right only if its client has read a value that is now gone.
func (w *write) attributesAfterDeadline(o causal.Object, old causal.Value) (_ causal.Value, found bool) {
	if w.clientContext.Kind == causal.TokenNothing {
		return causal.Value{}, false
	}
	p := w.p
	p.Policy = w.c.readerPolicy(p)
	shown := w.c.visibleState(w.ctx, conflict.PathRead, p, o, false)
	isKeptAlive := !old.Deleted && shown.Value != nil && !shown.Deferred.Empty()
	if isKeptAlive {
		old.ExpiresMs = shown.ExpiresMs
	}
	return old, true
}

// readReplaced returns the key as it is before the put.
func (w *write) readReplaced() findings {
	n := needs{quorum: quorumRequired, essential: true}
	patience := time.Until(w.c.peers.Deadline(w.ctx))
	if seen := w.clientContext.Seen; !seen.IsZero() {
		_ = w.refreshCopy() // an unreadable copy counts as empty
		mayLose := w.needsReplacedValue()
		n = needs{versions: missingDots(w.known, seen), essential: mayLose}
		patience /= 2 // a read that hangs must leave time for the write
	}
	f := findings{Findings: replicas.Findings{Object: w.known}}
	switch {
	case w.mayReadOneReplica(n):
		f = w.readOneReplica(n, patience)
	case n.hasRead():
		f, _ = w.c.gather(w.ctx, &w.p, n, patience) // only a lookup fails
	}
	// Only a primary that has not waited can store the write on the same copy.
	if n.hasRead() || !w.p.IsPrimary(w.c.settings.Self) {
		w.known = causal.Object{}
		w.hasFreshCopy = false
	}
	return f
}

// mayReadOneReplica reports whether a node without the key needs only the client's versions. If a primary seems to be
// down, R decides how long the read waits for it, so R must stay as it is.
func (w *write) mayReadOneReplica(n needs) bool {
	needsOnlyVersions := n.hasRead() && n.quorum == quorumUnneeded
	return needsOnlyVersions && !w.p.IsPrimary(w.c.settings.Self) && !slices.ContainsFunc(w.p.Primaries(), w.c.peers.Unreachable)
}

// readOneReplica is like gather, which also ends with the first replica that has the client's versions. But it asks the
// others only if that one lacks them, fails or is overdue.
func (w *write) readOneReplica(n needs, patience time.Duration) (f findings) {
	one, q := w.p.Plan, w.c.query(&w.p, n, patience)
	one.R, q.Minimal = 1, true
	f.Findings, _ = w.c.replicas.Read(w.ctx, &one, q) // the findings show what is missing
	f.Partial = f.Partial && n.essential
	return f
}

// replacedAttributes returns the attributes of the siblings that a client has seen or, if newer writes
// have replaced them, of those. If the value has expired since, it returns the marker, whose deadline
// keeps the put from reviving the key.
func (w *write) replacedAttributes(o causal.Object) (_ causal.Value, found bool) {
	seen := w.clientContext.Seen
	values := slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Deleted })
	all := seen.All()
	if w.clientContext.Absent {
		// The client has read no value, so none of those that it has seen is alive, although the clock of this node may
		// be a little behind. Only a later write can have attributes to keep.
		later := slicesx.Without(values, func(v causal.Version) bool { return v.Live.SubsetOf(all) })
		return causal.Value{}.WithAttributesOf(later...), len(later) > 0
	}
	seenValues := slicesx.Filter(values, func(v causal.Version) bool { return v.Live.SubsetOf(all) })
	// The put has no say against the successors of what it has seen, so it must not lose an attribute of those.
	isPartlyReplaced := w.exact && !w.clientContext.Heads.SubsetOf(o.Live())
	if len(seenValues) > 0 && !isPartlyReplaced {
		values = seenValues
	}
	if len(values) > 1 && w.exact {
		return replay.New(o, w.versionLog(), replay.Resolver{}).Attributes(values), true
	}
	if len(values) > 0 {
		return causal.Value{}.WithAttributesOf(values...), true
	}
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired }); i >= 0 && !seen.IsZero() {
		return o.Versions[i].Value, true
	}
	return causal.Value{}, false
}
