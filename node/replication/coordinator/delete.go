package coordinator

// A delete without a context means whatever the key has, so it first reads the key. With exact merges, it also removes
// earlier writes that it has not seen. A later one would bring the value back, or a part of it. Three rules prevent that:
//
//  1. The delete runs in the key's queue, and covers all that the queue has stored. So each operation comes either
//     before it or after it. If the delete needs a vote, the queue stands still during the round, up to holdLimit.
//  2. The put of a client's update is refused by a node that has the delete; see kv.Write.RefuseIfGone.
//  3. Another primary may store a put before the delete arrives there. So the coordinator then reads the other primaries.
//     If a put has survived, the delete is repeated, or its response is marked.
//
// A put that arrives after that read survives unnoticed by the delete. Its merge marks the value.
//
// Example: n1 stores the tombstone a:2, while n3 stores the put c:1. Both have seen a:1. n1 finds c:1 on n3, and the
// second tombstone a:3 covers it. The put began before the delete was answered, so it may count as the earlier request.
// But if a client has meanwhile found the key deleted and has written it, a:3 would remove that write too. The delete
// is then not repeated. A write that is stored beside a:3 survives it, like any concurrent change.

import (
	"context"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
)

// maxDeleteRepeats limits how often a delete is repeated because a put has survived it.
const maxDeleteRepeats = 5

// coordinateDelete is the path of KindDelete. It is that of KindDirect, with a step before the delete is stored and one
// after.
func (w *write) coordinateDelete() (outcome.Outcome, error) {
	f, err := w.c.learner.Learn(&w.State)
	if err != nil {
		return outcome.Outcome{}, err
	}
	if out, isAnswered, err := w.answerIfRetry(f); isAnswered {
		return out, err
	}
	nothingToDelete, err := w.useCurrentValue(f)
	if err != nil {
		return outcome.Outcome{}, err
	}
	out := outcome.Unchanged(w.Token)
	if !nothingToDelete {
		if out, err = w.store(); err != nil {
			return outcome.Outcome{}, err
		}
		out = w.repeatIfUndone(out)
	}
	out.Inexact = plan.MarkPartial(out.Inexact, w.Partial)
	return out, nil
}

// useCurrentValue gives the delete the context of its read. nothingToDelete means that this has found no version, so
// that no write is needed.
func (w *write) useCurrentValue(f learn.Findings) (nothingToDelete bool, err error) {
	o := f.Object
	w.HasFreshCopy = false // a merge can take long
	if f.ReadErr != nil {
		if own, _ := w.c.learner.ReadLocalCopy(&w.State); own.IsLost {
			return false, w.setDeleteContext(w.Ctx, o) // the tombstone takes the place of the lost value
		}
		return false, f.ReadErr
	}
	if w.Exact && w.ReplayWrite().IsRetry(w.Plan.Visible(o), w.c.learner.VersionLog(&w.State)) {
		return false, nil // the planner finds its first attempt too
	}
	nothingToDelete = len(o.Versions) == 0 && !w.NeedsTombstone(w.c.peers.Unreachable)
	return nothingToDelete, w.setDeleteContext(w.Ctx, o)
}

// setDeleteContext gives a delete the context of a client that has read o. A merge of o ends with ctx.
func (w *write) setDeleteContext(ctx context.Context, o causal.Object) (err error) {
	var shown Response
	if w.Exact {
		shown, o, err = w.c.viewer.Show(ctx, conflict.PathRead, w.Plan, o, false)
		if err != nil {
			return err
		}
	}
	return w.c.viewer.SetReaderContext(w.Plan, &w.Change, o, shown)
}

// repeatIfUndone repeats a delete without a context, which this node has stored, while its outcome says that a put has
// survived. A delete with an idempotency key or a condition must be stored at most once, so it keeps the mark.
func (w *write) repeatIfUndone(out outcome.Outcome) outcome.Outcome {
	if !w.DeletesAll || w.IdempotencyKey != "" || w.Conditional() {
		return out
	}
	w.FirstTombstone = new(out.Dot)
	for repeats := 0; out.Inexact == replay.InexactDelete && repeats < maxDeleteRepeats; repeats++ {
		if !w.c.survivors.HasTimeToRepeat(&w.State) {
			break // the marked outcome is better than a 503
		}
		next, err := w.repeatDelete()
		if err != nil {
			break // the previous outcome has its quorum, and its mark says that the key may have a value
		}
		out = w.c.survivors.MarkIfUndone(&w.State, next)
	}
	return out
}

func (w *write) repeatDelete() (outcome.Outcome, error) {
	ctx, cancel := w.c.survivors.FollowUpContext(&w.State)
	defer cancel()
	repetition := *w
	repetition.Ctx = ctx
	return repetition.c.queues.Store(&repetition.State, repetition.Mode)
}
