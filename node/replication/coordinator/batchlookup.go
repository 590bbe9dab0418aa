package coordinator

// A batch stores a write with an idempotency key only if it is a first attempt. Any other takes the path of a
// single write, which answers retries and refuses reused keys (direct/retry.go). So does the queue of a run's host, if that
// node has the receipt. Two checks tell them apart:
//
//  1. One message to each primary looks for the receipts of all writes. It waits by the same rule as that of a
//     single write (replicas/lookup.go).
//  2. The primary that applies a write looks for its receipt again, under the key's lock; see mintLocally.
//     That primary may not have answered in time, and another attempt may have reached it since.
//
// The receipts then travel with the objects, in MintReply and ObjectsPut.
//
// A batch whose coordinator crashes can leave a receipt on a single primary, and its retry then runs on that
// primary. If the client has declared the batch a retry, the lookup waits for all primaries for half of its time,
// and asks suspects too. The first attempt has often failed because that very primary was paused.
//
// Example: n4 has n1 apply a write, and crashes before it replicates the object. The client repeats the batch
// through n2. The replies of n2 and n3 are a quorum, but that of n1 follows, and has the receipt. n2 forwards
// the write to n1, which replicates the first attempt.

import (
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/forward"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// maxParallelRequests is the number of writes of a batch that may wait for other nodes by themselves, as retries do.
const maxParallelRequests = 64

// batchLookup is the result of the search for the receipt of one write of a batch.
type batchLookup struct {
	w *batchWrite
	replicas.ReceiptCheck
}

// needsHolder reports whether Write could miss the receipt that the lookup has found. It asks a majority, and the node
// that coordinates the write.
func (l *batchLookup) needsHolder() bool {
	isHolder := func(node string) bool { return slices.Contains(l.Holders, node) }
	isFoundHere := isHolder(l.w.c.settings.Self) && !l.w.alwaysInRun()
	return len(l.Holders) > 0 && !isFoundHere && !l.w.Plan.Voters().Majority(isHolder)
}

// withoutRetries returns the writes that the batch may store. It answers those that have a receipt, and leaves out
// those for which too few primaries have answered.
func (b batchWriter) withoutRetries(writes []*batchWrite) []*batchWrite {
	keyed := slicesx.Filter(writes, func(w *batchWrite) bool { return w.Keyed })
	if len(keyed) == 0 {
		return writes
	}
	plans, ids := make([]*plan.Plan, len(keyed)), make([]causal.WriteID, len(keyed))
	isRepeated := false
	for i, w := range keyed {
		plans[i], ids[i] = &w.Plan.Plan, w.ID
		isRepeated = isRepeated || w.Repeated
	}

	ctx, cancel := withStepTimeout(b.ctx, b.options.Timeout)
	defer cancel()
	var retries []batchLookup
	for i, check := range b.c.replicas.CheckReceipts(ctx, plans, ids, isRepeated) {
		l := batchLookup{keyed[i], check}
		l.w.IsLookedUp = true
		l.w.hasReceipt = len(l.Holders) > 0
		staysInRun := l.w.alwaysInRun() && slices.Contains(l.Holders, l.w.host)
		if (l.w.hasReceipt || l.Partial) && !staysInRun {
			l.w.leaveAlone()
		}
		if l.w.hasReceipt && !staysInRun {
			retries = append(retries, l)
		}
	}
	// Retries store nothing new, so their order does not matter.
	forEach(len(retries), maxParallelRequests, func(i int) { b.answerRetry(&retries[i]) })
	return slicesx.Filter(writes, (*batchWrite).isOpen)
}

// AnswerRetry runs a write that has a receipt as a single one.
func (b batchWriter) answerRetry(l *batchLookup) {
	w := l.w
	_, cancel := b.step(b.options.Timeout, []*batchWrite{w})
	defer cancel()
	if l.needsHolder() {
		l.forwardToHolder()
		return
	}
	w.IsLookedUp = false // it needs the receipt itself
	w.HasFreshCopy = false
	resp, err := w.execute()
	if err != nil {
		w.fail(err)
		return
	}
	w.succeed(resp)
}

// forwardToHolder has a primary with the receipt coordinate the write. If none accepts it, the write fails,
// because Write could miss the receipt and store it again.
func (l *batchLookup) forwardToHolder() {
	w := l.w
	claimID := w.c.forwarder.Claims.Begin()
	defer w.c.forwarder.Claims.End(claimID)
	out, err := w.forward(l.Holders, claimID, true)
	if _, noneAccepted := errors.AsType[*forward.Error](err); noneAccepted {
		err = &problem.Error{
			Code: problem.QuorumUnmet, Detail: "an earlier attempt of the write is only on a node that is unavailable; retry later",
			Retryable: true, MaybeStored: true,
		}
	}
	if err != nil {
		w.fail(err)
		return
	}
	w.succeed(w.c.outcomes.Response(&w.State, out))
}
