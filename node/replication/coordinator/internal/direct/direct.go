// Package direct stores a put or delete without a queue, and answers the retry of one.
//
// Most puts and deletes are stored directly: any replica applies them under the key's lock, and keeps
// concurrent versions as siblings. With exact merges, that is allowed only while a reader can merge the
// siblings from the object alone. Otherwise the key is busy, and the write goes through its queue, which
// merges it with the current value and stores the result.
package direct

import (
	"errors"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/accept"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
)

// A Writer stores the direct writes of one node. It is safe for concurrent use. Its functions are those of
// coordinator.Settings.
type Writer struct {
	Planner  *plan.Planner
	Viewer   *view.Viewer
	Learner  *learn.Learner
	Gate     *accept.Gate
	Outcomes *outcome.Builder
	Replicas *replicas.Client
	Peers    *calls.Peers

	Local interface {
		CheckRoom(p conflict.Policy, siblings []causal.Version) error
	}
	// MaxSiblings is the limit max_siblings.
	MaxSiblings    int
	Timestamp      func() time.Time
	ClockConfirmed func() bool
}

// Store applies the write to this node's copy and replicates it. It fails with
// replica.ErrContended if the key is busy, and with replica.ErrHasReceipt if another attempt of the write has
// been stored since the lookup. Nothing is stored then.
func (d *Writer) Store(w *learn.State) (outcome.Outcome, error) {
	local, err := d.PlanLocal(w)
	if err != nil {
		return outcome.Outcome{}, err
	}
	// Exact merges count the attempts of a write once, by its id.
	local.RefuseRetry = !w.Exact
	written, localQuorum, err := d.Replicas.StoreAndReplicate(w.Ctx, &w.Plan.Plan, local.Write)
	if errors.Is(err, replica.ErrFutureTimestamp) {
		written, localQuorum, err = d.Replicas.StoreAndReplicate(w.Ctx, &w.Plan.Plan, d.futureTimestampRetry(w, local.Write))
	}
	if err != nil {
		return outcome.Outcome{}, err
	}
	out := d.OutcomeOf(w, local.Planned, written)
	out.Quorum = kv.Scope(w.Plan.LocalW, localQuorum)
	return out, nil
}

// localWrite is a write that is ready to be applied to this node's copy.
type localWrite struct {
	replica.Write
	// planned is zero unless the write is exact.
	Planned replay.Planned
}

// PlanLocal returns the update of this node's copy for a write that is not bound for the queue. It fails
// with replica.ErrContended if the key is busy.
func (d *Writer) PlanLocal(w *learn.State) (localWrite, error) {
	update := replica.Write{Target: w.Plan.Target, Policy: w.Plan.Policy, HintFor: w.HintFor, Durability: w.Plan.Durability()}
	if w.Keyed {
		update.Receipts = []causal.Receipt{w.NewReceipt()}
	}
	if w.Exact {
		return d.planExact(w, update)
	}
	if err := d.Gate.CheckPlainQuota(w, w.Known); err != nil {
		return localWrite{}, err
	}
	update.Seen = w.ClientContext.Seen
	update.Fetched = w.Known
	update.Value = w.Value
	return localWrite{Write: update}, nil
}

// planExact adds the version of an exact write to update. It plans on a snapshot of this node's copy and
// holds no lock, because it may have to run the resolver or ask other nodes for logged versions.
func (d *Writer) planExact(w *learn.State, update replica.Write) (localWrite, error) {
	if err := d.Learner.RefreshCopy(w); err != nil {
		return localWrite{}, err
	}
	snapshot := w.Known
	if d.needsQueue(w, snapshot) {
		return localWrite{}, replica.ErrContended
	}
	visible := w.Plan.Visible(snapshot)
	var resolver replay.Resolver
	if kind := w.ClientContext.Kind; kind == causal.TokenMerged || kind == causal.TokenPlain {
		// The client may have read a merged value. That is not stored, so the resolver must compute it
		// again as the base of this write.
		resolver = d.Viewer.ResolverFor(w.Ctx, &w.Plan, visible)
	}
	replayer := replay.New(visible, d.Learner.VersionLog(w), resolver)
	replayer.ExpiryMs = w.Plan.NowMs
	planner := replay.NewPlanner(replayer, replay.Options{})
	planned, err := planner.Put(w.ReplayWrite())
	if err != nil {
		// This node's copy does not suffice for the write. Treat the key as busy: the queue fetches
		// missing versions, and only it may refuse a write.
		return localWrite{}, replica.ErrContended
	}
	if err := w.CompareWithVersion(planner, planned); err != nil {
		return localWrite{}, err
	}
	if d.Gate.CheckQuota(&w.Plan, &w.Write) != nil {
		// Only the queue merges the write, and so learns whether it makes the value larger.
		return localWrite{}, replica.ErrContended
	}
	update.Batch = new(planner.Finish())
	update.Batch.Snapshot = snapshot // without the expiry markers of visible, which must not be stored

	// The replica checks again under the key's lock if the object has changed since the snapshot.
	kept := *w
	update.Contended = func(o causal.Object) bool { return d.needsQueue(&kept, o) }
	return localWrite{Write: update, Planned: planned}, nil
}

// OutcomeOf returns the outcome of a write that was stored directly.
func (d *Writer) OutcomeOf(w *learn.State, planned replay.Planned, written replica.Written) outcome.Outcome {
	if w.Exact {
		return d.Outcomes.Exact(w.Plan, planned, written)
	}
	return d.Outcomes.Plain(w.Plan, written)
}

// CheckBusy sets w.busy. It ignores a read error, which storing the write reports.
func (d *Writer) CheckBusy(w *learn.State) {
	if w.Exact && !w.Kind.AlwaysQueued() && d.Learner.RefreshCopy(w) == nil {
		w.Busy = d.needsQueue(w, w.Known)
	}
}

// needsQueue reports whether the key is busy: whether o, this node's copy, is such that the exact write
// cannot be stored directly.
func (d *Writer) needsQueue(w *learn.State, o causal.Object) bool {
	o = w.Plan.Visible(o)
	if w.DeletesCurrent {
		// Only in the queue can the delete come between two operations. But the queue may be in another zone, so
		// a delete with a local quorum goes there only if the key shows that it is in use.
		return !w.Plan.LocalW || o.HasCheckpoint() || o.HasDeferred() || len(o.Operations()) > 0
	}
	hasRoom := d.Local.CheckRoom(w.Plan.Policy, o.WithoutMarkers().Versions) == nil
	return !hasRoom || replay.NeedsQueue(o, w.ReplayWrite(), d.MaxSiblings)
}
