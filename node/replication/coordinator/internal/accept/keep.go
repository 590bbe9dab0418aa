package accept

import (
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// keepAttributes gives a put the attributes that w.Keep selects. It runs on the node that received
// the request, so the write is an ordinary put for all others.
func (a *Gate) keepAttributes(w *learn.State) error {
	f := a.readReplaced(w)
	if f.ReadErr != nil {
		return problems.AsError(f.ReadErr)
	}
	seen := w.ClientContext.Seen
	complete := learn.MissingDots(f.Object, seen).Empty()
	if f.Partial && !complete && !w.Plan.Sloppy {
		return problems.HistoryUnreachable()
	}
	// Even a majority lacks a version that has reached only one replica.
	isUnreachable := !complete && !f.AllAnswered
	lacksReadValue := isUnreachable && !w.ClientContext.Absent && !isOverruled(w, f.Object)
	lacksCurrentValue := f.Partial && w.Token == ""
	if needsReplacedValue(w) && (lacksReadValue || lacksCurrentValue) {
		return attributesUnreachable()
	}
	old, found := a.replacedAttributes(w, w.Plan.Visible(f.Object))
	if w.Exact && w.Plan.HasExpired(old) {
		old, found = a.attributesAfterDeadline(w, f.Object, old)
	}
	known := found && complete
	if w.Keep.Metadata {
		w.KeptFlags |= causal.KeepsMetadata
	}
	if w.Keep.Metadata && known && !old.Deleted {
		w.Value.Metadata = old.Metadata
	}
	if !w.Keep.TTL {
		return nil
	}
	hasDefaultTTL := w.Plan.Keyspace.TTL > 0
	if hasDefaultTTL && !old.OwnTTL {
		w.KeptFlags |= causal.RenewsDeadline
	} else {
		w.KeptFlags |= causal.KeepsDeadline
	}
	switch {
	case !hasDefaultTTL && !known:
		// Without a default, any deadline is the value's own, so the one that the client has read will do.
		w.Value.ExpiresMs = w.Keep.ExpiresMs
	case isUnreachable:
		// With a default, only the stored version tells whether its deadline is to be kept.
		return problems.HistoryUnreachable()
	case !hasDefaultTTL || old.OwnTTL:
		w.Value.ExpiresMs, w.Value.OwnTTL = old.ExpiresMs, old.OwnTTL
	}
	return nil
}

// needsReplacedValue reports whether the put is to keep an attribute that its client has not sent along.
func needsReplacedValue(w *learn.State) bool {
	isMissing := (w.Keep.TTL && w.Keep.ExpiresMs == 0) || (w.Keep.Metadata && len(w.Value.Metadata) == 0)
	return isMissing && !w.Keep.IsSent
}

func attributesUnreachable() error {
	const detail = "the deadline or metadata to keep may be only on unreachable nodes; repeat the write later, " +
		"or send those that you have read, with X-Dynamo-Keep-Sent: true"
	return &problem.Error{Code: problem.HistoryUnreachable, Retryable: true, Err: problems.ErrHistoryUnreachable, Detail: detail}
}

// isOverruled reports whether a write that the client has not seen sets the attributes. The put then has no say.
func isOverruled(w *learn.State, o causal.Object) bool {
	const keeps = causal.KeepsDeadline | causal.RenewsDeadline | causal.KeepsMetadata
	seen := w.ClientContext.Seen.All()
	setsAttributes := func(v causal.Version) bool {
		isWrite := !v.Deleted && v.HasChange() && v.Change().Kind.IsWrite()
		return isWrite && v.Change().Flags&keeps == 0 && !v.Live.SubsetOf(seen)
	}
	return w.Exact && slices.ContainsFunc(w.Plan.Visible(o).Versions, setsAttributes)
}

// attributesAfterDeadline returns the attributes to keep if the deadline of old has passed. That deadline makes the
// put expire at once, which is right only if its client has read a value that is now gone.
func (a *Gate) attributesAfterDeadline(w *learn.State, o causal.Object, old causal.Value) (_ causal.Value, found bool) {
	if w.ClientContext.Kind == causal.TokenNothing {
		return causal.Value{}, false
	}
	p := w.Plan
	p.Policy = a.Viewer.ReaderPolicy(p)
	shown := a.Viewer.VisibleState(w.Ctx, conflict.PathRead, p, o, false)
	isKeptAlive := !old.Deleted && shown.Value != nil && !shown.Deferred.Empty()
	if isKeptAlive {
		old.ExpiresMs = shown.ExpiresMs
	}
	return old, true
}

// readReplaced returns the key as it is before the put.
func (a *Gate) readReplaced(w *learn.State) learn.Findings {
	n := learn.Needs{Quorum: classify.QuorumRequired, Essential: true}
	patience := time.Until(a.Peers.Deadline(w.Ctx))
	if seen := w.ClientContext.Seen; !seen.IsZero() {
		_ = a.Learner.RefreshCopy(w) // an unreadable copy counts as empty
		mayLose := needsReplacedValue(w)
		n = learn.Needs{Versions: learn.MissingDots(w.Known, seen), Essential: mayLose}
		patience /= 2 // a read that hangs must leave time for the write
	}
	f := learn.Findings{Findings: replicas.Findings{Object: w.Known}}
	switch {
	case a.mayReadOneReplica(w, n):
		f = a.readOneReplica(w, n, patience)
	case n.HasRead():
		f, _ = a.Learner.Gather(w.Ctx, &w.Plan, n, patience) // only a lookup fails
	}
	// Only a primary that has not waited can store the write on the same copy.
	if n.HasRead() || !w.Plan.IsPrimary(a.Peers.Self) {
		w.Known = causal.Object{}
		w.HasFreshCopy = false
	}
	return f
}

// mayReadOneReplica reports whether a node without the key needs only the client's versions. If a primary seems to be
// down, R decides how long the read waits for it, so R must stay as it is.
func (a *Gate) mayReadOneReplica(w *learn.State, n learn.Needs) bool {
	needsOnlyVersions := n.HasRead() && n.Quorum == classify.QuorumUnneeded
	return needsOnlyVersions && !w.Plan.IsPrimary(a.Peers.Self) && !slices.ContainsFunc(w.Plan.Primaries(), a.Peers.Unreachable)
}

// readOneReplica is like gather, which also ends with the first replica that has the client's versions. But it asks the
// others only if that one lacks them, fails or is overdue.
func (a *Gate) readOneReplica(w *learn.State, n learn.Needs, patience time.Duration) (f learn.Findings) {
	one, q := w.Plan.Plan, a.Learner.Query(&w.Plan, n, patience)
	one.R, q.Minimal = 1, true
	f.Findings, _ = a.Replicas.Read(w.Ctx, &one, q) // the findings show what is missing
	f.Partial = f.Partial && n.Essential
	return f
}

// replacedAttributes returns the attributes of the siblings that a client has seen or, if newer writes
// have replaced them, of those. If the value has expired since, it returns the marker, whose deadline
// keeps the put from reviving the key.
func (a *Gate) replacedAttributes(w *learn.State, o causal.Object) (_ causal.Value, found bool) {
	seen := w.ClientContext.Seen
	values := slicesx.Without(o.Versions, func(v causal.Version) bool { return v.Deleted })
	all := seen.All()
	if w.ClientContext.Absent {
		// The client has read no value, so none of those that it has seen is alive, although the clock of this node may
		// be a little behind. Only a later write can have attributes to keep.
		later := slicesx.Without(values, func(v causal.Version) bool { return v.Live.SubsetOf(all) })
		return causal.Value{}.WithAttributesOf(later...), len(later) > 0
	}
	if w.ClientContext.Kind == causal.TokenNothing && o.ExpiresInReplay() {
		// A merge keeps those of the later writes, unless a delete elsewhere has removed them.
		return causal.Value{}, false
	}
	seenValues := slicesx.Filter(values, func(v causal.Version) bool { return v.Live.SubsetOf(all) })
	// The put has no say against the successors of what it has seen, so it must not lose an attribute of those.
	isPartlyReplaced := w.Exact && !w.ClientContext.Heads.SubsetOf(o.Live())
	if len(seenValues) > 0 && !isPartlyReplaced {
		values = seenValues
	}
	if len(values) > 1 && w.Exact {
		return replay.New(o, a.Learner.VersionLog(w), replay.Resolver{}).Attributes(values), true
	}
	if len(values) > 0 {
		return causal.Value{}.WithAttributesOf(values...), true
	}
	if i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Expired }); i >= 0 && !seen.IsZero() {
		return o.Versions[i].Value, true
	}
	return causal.Value{}, false
}
