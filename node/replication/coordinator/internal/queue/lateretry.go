package queue

// Inside the horizon of its keyspace, a retry that finds no earlier attempt is the first to be stored. Beyond it, the
// receipt may be gone. Such a late retry is answered if an attempt is found, and is otherwise refused.
//
// The receiving node decides whether a retry is late, from the age that the client has sent. The coordinator makes
// the same search as for any retry.
//
// The exception is a change document, which may stand for days of edits. A key keeps the idempotency keys of its
// operations at any age. If that list has been complete since the first attempt, and lacks the key on all primaries,
// no attempt was applied, and the retry is stored:
//
//	written on Thursday, attempt on Friday          stored on Monday
//	... and 256 other clients on Saturday           refused: they may have pushed it out of the list
//	... deleted on Friday, created on Sunday        refused: the list was collected with the tombstone
//	... imported into a new cluster on Saturday     refused: the value came without its list
//
// An import can also replace an older key, whose list then lacks the operations in the value. A device notices that it has
// another keyspace before it retries. For any other client, the key must not have been written since the first attempt.

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/problems"
)

// clockMarginMs exceeds the difference between the timestamps of two nodes.
const clockMarginMs = 5000

// checkLate returns nil for a late retry without a receipt if it is safe to plan it.
func (g *commitGroup) checkLate(e *Entry) error {
	switch {
	case g.remembers(e):
		return nil
	case e.FirstAttemptMs == 0 || e.ClientContext.Expired || !g.wouldShowAttempt(e):
		return problems.RetryTooLate()
	case g.readErr != nil:
		return g.readErr
	case g.isLateByRestore() && !g.partial:
		return nil
	}
	return g.checkOtherPrimaries(e)
}

// wouldShowAttempt reports whether the snapshot cannot include an attempt of the write unnoticed.
func (g *commitGroup) wouldShowAttempt(e *Entry) bool {
	isLater := func(v causal.Version) bool { return v.TimeMs > e.FirstAttemptMs }
	switch {
	case !e.IsFromDevice() && slices.ContainsFunc(g.snapshot.Versions, isLater):
		return false
	case e.Value.Deleted && g.p.View.RewrittenPointMs(g.p.Keyspace) == 0:
		return true // the times of the versions show a delete; see replay/resent.go
	}
	return g.hasListSinceAttempt(e)
}

// isLateByRestore reports whether the horizon reaches back to an exact restore. An attempt from before that is on a
// majority of the primaries or on none, and a later one is found like that of any retry. So no other primary is needed.
func (g *commitGroup) isLateByRestore() bool {
	v, ks := g.p.View, g.p.Keyspace
	if len(v.Era(ks).Origins) == 0 || v.RewrittenPointMs(ks) != 0 {
		return false
	}
	// The horizon begins a little after the restore point.
	began := time.UnixMilli(max(v.Era(ks).BeganMs, v.RestorePointMs(ks)+2*clockMarginMs))
	age := g.qs.ClusterNow().Sub(began)
	return age <= 0 || g.qs.InHorizon(g.p.Target.KeyspaceID, age)
}

// remembers reports whether the key itself shows an earlier attempt of a write that has no receipt.
func (g *commitGroup) remembers(e *Entry) bool {
	if e.Operation {
		applied, _ := g.snapshot.Operations().Lookup(g.recordedKey(e.Change, e.IdempotencyKey))
		return applied
	}
	return e.Exact && e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog())
}

// hasListSinceAttempt reports whether the snapshot would have the idempotency key of any attempt that it includes.
func (g *commitGroup) hasListSinceAttempt(e *Entry) bool {
	sinceMs, ok := g.listedSinceMs(e.IsFromDevice())
	if pointMs := g.p.View.RewrittenPointMs(g.p.Keyspace); pointMs != 0 {
		sinceMs = max(sinceMs, uint64(pointMs)+clockMarginMs)
	}
	usedMs := e.FirstAttemptMs - min(e.FirstAttemptMs, clockMarginMs)
	return ok && sinceMs <= e.FirstAttemptMs && !g.snapshot.MayHaveDropped(g.recordedKey(e.Change, e.IdempotencyKey), usedMs)
}

// listedSinceMs returns the time since which the key has recorded its operations. For a key that does not exist, only
// the cluster's record of garbage collection can tell, which covers only the writes of devices.
func (g *commitGroup) listedSinceMs(forDevice bool) (_ uint64, ok bool) {
	if !g.snapshot.IsZero() {
		return g.snapshot.RecordingSinceMs(forDevice)
	}
	v, ks := g.p.View, g.p.Keyspace
	// A backup lacks the tombstones that were collected before it. The other half allows for its duration.
	beforeBackupMs := v.RestorePointMs(ks) - g.qs.Limits.SettleAfter.Milliseconds()/2
	return uint64(max(v.CollectedMs(ks), beforeBackupMs) + clockMarginMs), forDevice && !g.isLost
}

// originMs returns replay.Operation.OriginMs.
func (g *commitGroup) originMs(ch classify.Change) uint64 {
	if !ch.IsFromDevice() || g.partial {
		return 0
	}
	if sinceMs, ok := g.listedSinceMs(true); ok {
		return sinceMs
	}
	return 0
}

// checkOtherPrimaries makes sure that no attempt is on a replica that the group has not read. A later merge would count
// both once only if it still found the history of such an old write.
func (g *commitGroup) checkOtherPrimaries(e *Entry) error {
	p := &g.p
	others := slicesx.Except(p.Primaries(), g.qs.Peers.Self)
	holders := others
	if p.Sloppy { // any member may have a hint
		holders = slicesx.Except(cluster.IDs(p.View.Holders()), g.qs.Peers.Self)
	}
	if g.hintFor != "" || slices.ContainsFunc(holders, func(node string) bool { return !g.qs.Peers.Members.Reachable(node) }) {
		return problems.RetryTooLate()
	}
	ctx, cancel := context.WithTimeout(e.Ctx, g.qs.Limits.RequestTimeout)
	defer cancel()
	for _, node := range others {
		o, err := g.qs.Replicas.CopyOf(ctx, node, &p.Plan, g.ownHash, g.snapshot)
		if applied, _ := o.Operations().Lookup(g.recordedKey(e.Change, e.IdempotencyKey)); applied {
			g.qs.Stale(g.qs.Peers.Self, p.Target, o, p.Generation)
		} else if err == nil {
			continue
		}
		return &problem.Error{
			Code: problem.QuorumUnmet, Retryable: true, Err: err,
			Detail: "node " + node + " may have an earlier attempt of this late retry; repeat the request later",
		}
	}
	if g.partial {
		return &problem.Error{Code: problem.QuorumUnmet, Retryable: true, Detail: "too few primaries can tell whether they have an earlier attempt"}
	}
	return nil
}
