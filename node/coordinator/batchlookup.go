package coordinator

// A batch stores a write with an idempotency key only if it is a first attempt. Any other takes the path of a
// single write, which answers retries and refuses reused keys (retry.go). Two checks tell them apart:
//
//  1. One message to each primary looks for the receipts of all writes. It waits by the same rule as that of a
//     single write (lookup.go).
//  2. The primary that applies a write looks for its receipt again, under the key's lock; see mintLocally.
//     That primary may not have answered in time, and another attempt may have reached it since.
//
// The receipts then travel with the objects, in MintReply and ObjectsPut. Release 0.4 rejects these
// messages, so they are used only if storage format 5 is available. They do not activate it, because the
// stored receipts are those of format 4.
//
// A batch whose coordinator crashes can leave a receipt on a single primary, and its retry then runs on that
// primary. If the client has declared the batch a retry, the lookup waits for all primaries for half of its time,
// and asks suspects too. The first attempt has often failed because that very primary was paused.
//
// Example: n4 has n1 apply a write, and crashes before it replicates the object. The client repeats the batch
// through n2. The replies of n2 and n3 are a quorum, but that of n1 follows, and has the receipt. n2 forwards
// the write to n1, which replicates the first attempt.

import (
	"context"
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/internal/model/concurrent"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// batchLookup is the search for the receipt of one write of a batch.
type batchLookup struct {
	w *batchWrite
	// holders are the primaries that have the receipt.
	holders  []string
	coverage coverage
}

func (l *batchLookup) add(node string, state wire.ReceiptState) {
	l.coverage = append(l.coverage, coveringNode{node, state == wire.ReceiptUnsure})
	if state == wire.ReceiptPresent {
		l.holders = append(l.holders, node)
	}
}

func (l *batchLookup) found() bool { return len(l.holders) > 0 }

func (l *batchLookup) hasQuorum() bool { return l.coverage.suffices(&l.w.p) }

// needsHolder reports whether Write could miss the receipt that the lookup has found. It asks its own node
// and a majority.
func (l *batchLookup) needsHolder() bool {
	isHolder := func(node string) bool { return slices.Contains(l.holders, node) }
	return l.found() && !isHolder(l.w.c.settings.Self) && !l.w.p.voters().Majority(isHolder)
}

// withoutRetries returns the writes that the batch may store. It removes those that have a receipt, and
// those for which too few primaries have answered.
func (b batchWriter) withoutRetries(writes []*batchWrite) []*batchWrite {
	var lookups []*batchLookup
	for _, w := range writes {
		if w.keyed {
			lookups = append(lookups, &batchLookup{w: w, coverage: make(coverage, 0, w.p.owners)})
		}
	}
	if len(lookups) == 0 {
		return writes
	}
	b.lookUp(lookups)

	var partial []*batchLookup
	for _, l := range lookups {
		l.w.isLookedUp = true
		l.w.runsAlone = l.found() || !l.hasQuorum()
		if l.needsHolder() {
			partial = append(partial, l)
		}
	}
	concurrent.ForEach(len(partial), maxBatchCalls, func(i int) { partial[i].forwardToHolder() })
	return slices.DeleteFunc(writes, func(w *batchWrite) bool { return w.runsAlone })
}

// forwardToHolder has a primary with the receipt coordinate the write. If none accepts it, the write fails,
// because Write could miss the receipt and store it again.
func (l *batchLookup) forwardToHolder() {
	w := l.w
	claimID := w.c.claims.begin()
	defer w.c.claims.end(claimID)
	out, err := w.forward(l.holders, claimID, true)
	if _, noneAccepted := errors.AsType[*forwardError](err); noneAccepted {
		err = &problem.Error{
			Code: problem.QuorumUnmet, Detail: "an earlier attempt of the write is only on a node that is unavailable; retry later",
			Retryable: true, MaybeStored: true,
		}
	}
	if err != nil {
		w.fail(err)
		return
	}
	w.succeed(w.response(out))
}

// lookUp asks the primaries, and adds their replies to lookups.
func (b batchWriter) lookUp(lookups []*batchLookup) {
	isRepeated := slices.ContainsFunc(lookups, func(l *batchLookup) bool { return l.w.Repeated })
	byNode := make(map[string][]*batchLookup)
	for _, l := range lookups {
		for _, node := range l.w.p.primaries() {
			byNode[node] = append(byNode[node], l)
		}
	}
	sender := b.c.newBatchSender(b.ctx)
	wait := &lookupWait[*wire.ReceiptsCheckReply]{c: b.c, p: &lookups[0].w.p, sent: calls.Now(), repeated: isRepeated}
	wait.replies = make(chan peer.Result[*wire.ReceiptsCheckReply], len(byNode))
	for node, asked := range byNode {
		shouldAsk := isRepeated || b.c.settings.Members.Reachable(node)
		if shouldAsk && sender.checkReceipts(node, asked, wait.deliver) {
			wait.awaited = append(wait.awaited, node)
		}
	}

	// A lookup that hangs must leave time for the other writes.
	ctx, cancel := context.WithTimeout(b.ctx, sender.minDelay)
	defer cancel()
	add := func(r peer.Result[*wire.ReceiptsCheckReply]) {
		addStates(byNode[r.Node], r)
		wait.catchingUp = wait.catchingUp || (r.Err == nil && slices.Contains(r.Reply.States, wire.ReceiptCatchingUp))
	}
	isDecided := func(l *batchLookup) bool { return l.found() || l.hasQuorum() }
	wait.run(ctx, add, func() bool { return slicesx.All(lookups, isDecided) })
}

// addStates adds a node's reply to the lookups about which it was asked. A failure adds nothing.
func addStates(asked []*batchLookup, r peer.Result[*wire.ReceiptsCheckReply]) {
	if r.Err != nil || len(r.Reply.States) != len(asked) {
		return
	}
	for i, l := range asked {
		l.add(r.Node, r.Reply.States[i])
	}
}

// checkReceipts asks a node in the background, and passes the result to deliver. It reports false, and
// sends nothing, if this node is stopping.
func (s *batchSender) checkReceipts(node string, lookups []*batchLookup, deliver func(node string, reply wire.Message, err error)) bool {
	m := &wire.ReceiptsCheck{Writes: make([]wire.KeyedWrite, len(lookups))}
	for i, l := range lookups {
		m.Writes[i] = wire.KeyedWrite{Target: l.w.p.target, ID: l.w.id}
	}
	return s.work.Spawn(func() {
		ctx, cancel := context.WithDeadline(s.work.Context(), s.deadline)
		defer cancel()
		reply, err := s.call(ctx, node, m)
		deliver(node, reply, err)
	})
}
