package coordinator

// Most puts and deletes are stored directly: any replica applies them under the key's lock, and keeps
// concurrent versions as siblings. With exact merges, that is allowed only while a reader can merge the
// siblings from the object alone. Otherwise the key is busy, and the write goes through its queue, which
// merges it with the current value and stores the result.

import (
	"errors"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/replica"
)

// coordinateDirect is the path of kindDirect.
func (w *write) coordinateDirect() (outcome, error) {
	f, err := w.learn()
	if err != nil {
		return outcome{}, err
	}
	if out, isAnswered, err := w.answerIfRetry(f); isAnswered {
		return out, err
	}
	out, err := w.store()
	out.inexact = MarkPartial(out.inexact, w.partial)
	return out, err
}

// store stores a put or delete whose receipt was not found: directly, or in the key's queue if the key is busy.
func (w *write) store() (outcome, error) {
	if err := w.claim(); err != nil {
		return outcome{}, err
	}
	if w.busy || w.late { // the queue refuses a late retry, unless the key shows its first attempt
		return w.runInQueue()
	}

	out, err := w.storeDirectly()
	if errors.Is(err, replica.ErrContended) {
		// The key is busy after all, and nothing was stored.
		return w.runInQueue()
	}
	if errors.Is(err, replica.ErrHasReceipt) {
		return w.answerOvertaken()
	}
	return out, AsError(err)
}

// storeDirectly applies the write to this node's copy and replicates it. It fails with
// replica.ErrContended if the key is busy, and with replica.ErrHasReceipt if another attempt of the write has
// been stored since the lookup. Nothing is stored then.
func (w *write) storeDirectly() (outcome, error) {
	local, err := w.planLocal()
	if err != nil {
		return outcome{}, err
	}
	// Exact merges count the attempts of a write once, by its id.
	local.RefuseRetry = !w.exact
	written, localQuorum, err := w.c.replicas.StoreAndReplicate(w.ctx, &w.p.Plan, local.Write)
	if errors.Is(err, replica.ErrFutureTimestamp) {
		written, localQuorum, err = w.c.replicas.StoreAndReplicate(w.ctx, &w.p.Plan, w.futureTimestampRetry(local.Write))
	}
	if err != nil {
		return outcome{}, err
	}
	out := w.outcomeOf(local.planned, written)
	out.localQuorum = localQuorum
	return out, nil
}

// localWrite is a write that is ready to be applied to this node's copy.
type localWrite struct {
	replica.Write
	// planned is zero unless the write is exact.
	planned replay.Planned
}

// planLocal returns the update of this node's copy for a write that is not bound for the queue. It fails
// with replica.ErrContended if the key is busy.
func (w *write) planLocal() (localWrite, error) {
	update := replica.Write{Target: w.p.Target, Policy: w.p.Policy, HintFor: w.hintFor, Durability: w.p.Durability()}
	if w.keyed {
		update.Receipts = []causal.Receipt{w.newReceipt()}
	}
	if w.exact {
		return w.planExact(update)
	}
	if err := w.checkPlainQuota(w.known); err != nil {
		return localWrite{}, err
	}
	update.Seen = w.clientContext.Seen
	update.Fetched = w.known
	update.Value = w.Value
	return localWrite{Write: update}, nil
}

// planExact adds the version of an exact write to update. It plans on a snapshot of this node's copy and
// holds no lock, because it may have to run the resolver or ask other nodes for logged versions.
func (w *write) planExact(update replica.Write) (localWrite, error) {
	if err := w.refreshCopy(); err != nil {
		return localWrite{}, err
	}
	snapshot := w.known
	if w.needsQueue(snapshot) {
		return localWrite{}, replica.ErrContended
	}
	visible := w.p.Visible(snapshot)
	var resolver replay.Resolver
	if kind := w.clientContext.Kind; kind == causal.TokenMerged || kind == causal.TokenPlain {
		// The client may have read a merged value. That is not stored, so the resolver must compute it
		// again as the base of this write.
		resolver = w.c.resolverFor(w.ctx, &w.p, visible)
	}
	planner := replay.NewPlanner(replay.New(visible, w.versionLog(), resolver), replay.Options{Format7: true})
	planned, err := planner.Put(w.replayWrite())
	if err != nil {
		// This node's copy does not suffice for the write. Treat the key as busy: the queue fetches
		// missing versions, and only it may refuse a write.
		return localWrite{}, replica.ErrContended
	}
	if err := w.compareWithVersion(planner, planned); err != nil {
		return localWrite{}, err
	}
	if w.c.checkQuota(&w.p, &w.WriteRequest) != nil {
		// Only the queue merges the write, and so learns whether it makes the value larger.
		return localWrite{}, replica.ErrContended
	}
	update.Batch = new(planner.Finish())
	update.Batch.Snapshot = snapshot // without the expiry markers of visible, which must not be stored

	// The replica checks again under the key's lock if the object has changed since the snapshot.
	kept := *w
	update.Contended = kept.needsQueue
	return localWrite{Write: update, planned: planned}, nil
}

// outcomeOf returns the outcome of a write that was stored directly.
func (w *write) outcomeOf(planned replay.Planned, written replica.Written) outcome {
	if w.exact {
		return w.c.exactOutcome(w.p, planned, written)
	}
	return w.c.plainOutcome(w.p, written)
}
