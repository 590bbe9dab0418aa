package direct

// A client that gets no answer repeats its request, and the write must still take effect only once.
//
// A write with an idempotency key leaves a receipt on each replica, atomically with its version. A
// request that finds its receipt is a retry, and its response is marked as replayed. It stores nothing
// new, but replicates the key again, because the first attempt may not have reached W replicas.
//
// Operations and conditional writes get their receipts in the key's queue, and other writes in
// Learner.Learn. Where a lookup misses the first attempt, exact merges still count the write once, by
// the write ids in the version log and the operation keys in the object. Without them, the node looks at its
// own receipts again under the key's lock, so it never stores a write twice; see answerOvertaken.
//
// Example: n1 stores a PUT with its receipt and sends both to n2, but fails before it answers. The
// client repeats the PUT through n3. n3 asks a majority for the receipt (replicas/lookup.go) and gets it from n2,
// together with n2's object. It stores and replicates that object, and answers with the context and the
// ETag of n1's version, even if another client has replaced that version since.
//
// A request with another body is no retry, and gets 422. If its coordinator knows nothing of the first request, it stores
// the second. An exact merge then keeps one of them, and has a mark.

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/replica"
)

// AnswerRetry looks in f for the receipt of a put or delete. If there is one, it replicates the key again and
// returns the outcome of the first attempt.
func (d *Writer) AnswerRetry(w *learn.State, f learn.Findings) (_ outcome.Outcome, isRetry bool, err error) {
	p, o := w.Plan, f.Object
	first, found, err := w.FindReceipt(f.Receipts)
	if err != nil || !found {
		return outcome.Outcome{}, false, err
	}
	if w.HasExactContext() {
		w.RefuseIfGone, w.RefuseIfExpired = false, false
		// If no reachable node has the first attempt, only a new one can reach W replicas.
		isUnreachable := !o.Context.Contains(first.Dot)
		// The planner answers a retry that it can find, unless only the receipt still has the first deadline.
		if isUnreachable || (first.ExpiresMs == 0 && w.ReplayWrite().IsRetry(p.Visible(o), d.Learner.VersionLog(w))) {
			return outcome.Outcome{}, false, nil
		}
	}

	if !outcome.MayMarkRetry(&p, f.ReadErr) {
		f.Partial, w.Partial = false, false
	}

	var written replica.Written
	var localQuorum bool
	if !o.IsZero() { // a receipt outlives a key that was deleted and collected
		// A batch without drafts only joins its snapshot into this node's copy.
		written, localQuorum, err = d.Replicas.StoreAndReplicate(w.Ctx, &p.Plan, replica.Write{
			Target: p.Target, Policy: p.Policy, HintFor: w.HintFor, Durability: p.Durability(),
			Batch: &causal.Batch{Snapshot: o}, Receipts: []causal.Receipt{first},
		})
		if err != nil {
			return outcome.Outcome{}, false, problems.AsError(err)
		}
	}
	out := d.Outcomes.Retry(w.Ctx, p, w.Change, first, written.Object)
	out.Quorum = kv.Scope(w.Plan.LocalW, localQuorum)
	out.Inexact = plan.MarkPartial(out.Inexact, f.Partial && w.DeletesCurrent)
	return out, true, nil
}
