package coordinator

// This file follows a put, delete or operation from the client's request to its result. The steps are
// in order:
//
//  1. accept validates the request on the node that received it, and decides its kind.
//  2. route chooses the node that coordinates it, usually a primary, and forwards it there (forward.go).
//  3. coordinate runs on that node. If its copy of the key does not suffice (needs.go), it asks the other
//     replicas once.
//  4. It stores the write directly (direct.go), or hands it to the key's queue (queue.go). The kinds that are
//     always queued share step 3 there.
//  5. Either way, the new object goes to all replicas, and W of them must acknowledge it (package replicas).
//  6. The receiving node turns the outcome into a response (outcome.go).
//
// The kind decides steps 3 and 4:
//
//	kind                   when                           finds an earlier attempt by  stored
//	---------------------  -----------------------------  ---------------------------  ----------------------
//	kindDirect             a put or delete                receipt; if exact, also the  directly; in the queue
//	                                                      version log                  if the key is busy
//	kindCreate             a put without a context that   receipt, version log         in the queue, if the
//	                       must not meet a value                                       key has no value
//	kindOperation          an operation                   receipt, the operation keys  in the queue
//	                                                      in the object
//	kindConditional        any request with a condition   receipt; if exact, also the  in the queue, usually
//	                                                      version log                  by a Paxos round
//
// Two properties are independent of the kind. An exact write is stored with an id and a base, so that
// the resolver can merge it with concurrent writes. A keyed write leaves a receipt, as a rule for its
// idempotency key (retry.go). Two more depend on the moment, so they are decided on the coordinator: whether the key
// is busy (write.needsQueue), and whether the primaries vote on a condition (needsVote).
//
// Invariants:
//
//   - At most one node stores a request, although it may be forwarded to several (claims.go).
//   - An error without MaybeStored means that this request has stored nothing. Only after such an error
//     is the next node tried.
//   - Only the receiving node sets the timestamp and the expiry deadline, so they do not depend on the
//     route. The one exception is a key whose timestamp is in the future (timestamp.go).
//
// Example: a client sends a PUT with If-Match to n4, and the key's primaries are n1, n2 and n3. n4 accepts
// it as kindConditional and forwards it to n1, the first reachable primary. On n1, HandleChange (forward.go)
// classifies it again and calls coordinateOrForward. No reachable primary comes before n1, so n1 claims the
// write from n4, and adds it to the key's queue. The example in condition.go continues from there.

import (
	"cmp"
	"context"
	"errors"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/replication/replica"
)

// writeKind selects the path of a write on its coordinator; see the table above.
type writeKind uint8

const (
	kindDirect writeKind = iota
	kindCreate
	kindOperation
	kindConditional
)

// alwaysQueued reports whether writes of this kind run in the key's queue even if the key is not busy.
func (k writeKind) alwaysQueued() bool {
	return k == kindCreate || k == kindOperation || k == kindConditional
}

// write is a put, delete or operation in progress on this node. It belongs to one goroutine.
//
// A write lives on the stack. Code that keeps any part of it, such as a closure or a queue, must keep a
// copy: a pointer would move every write to the heap. TestPlainPutAllocations checks this.
type write struct {
	c   *Coordinator
	ctx context.Context
	p   requestPlan
	change

	// hintFor is empty if this node coordinates the write as a primary. Otherwise this node is a
	// fallback, and stores the write as a hint for the primary hintFor.
	hintFor string
	// unclaimed identifies the write at the node that has forwarded it, until claim has succeeded. It is
	// zero if this node needs no permission to store the write.
	unclaimed forwardID
	// isFromFallback means that a node which is not a primary has forwarded the write.
	isFromFallback bool
	// busy means that needsQueue was true when this node began to coordinate the write.
	busy bool
	// localRound means that this node tries one round although another has the key's queue; see localround.go.
	localRound bool
	// partial is findings.Partial of a step that the write has taken outside the queue.
	partial bool
	// isLookedUp means that the write's batch has looked for its receipt; see batchlookup.go.
	isLookedUp bool
	// known is this node's copy, joined with what other replicas have sent. It is zero until the write needs it.
	// hasFreshCopy saves reading the copy again, and is cleared when the write waits.
	known        causal.Object
	hasFreshCopy bool
	// firstTombstone is nil unless the write is a delete that has been stored already; see repeatIfUndone.
	firstTombstone *causal.Dot
}

// Write puts, deletes or updates one key (Dynamo paper, section 4.5). It returns when W replicas have
// the write on disk. After an error with MaybeStored, fewer replicas may have it.
func (c *Coordinator) Write(ctx context.Context, req WriteRequest) (Response, error) {
	generation, err := c.begin()
	if err != nil {
		return Response{}, err
	}
	defer c.end(generation)
	defer c.observeForeground(c.settings.Now())

	w, err := c.accept(ctx, generation, req)
	if err != nil {
		return Response{}, err
	}
	resp, err := w.execute()
	if w.needsVerdict(err) {
		return w.repeatAfterVerdict(generation, req)
	}
	return resp, err
}

// execute runs an accepted write on the node that has received it.
func (w *write) execute() (Response, error) {
	c, ctx := w.c, w.ctx
	deadline := c.peers.Deadline(ctx)
	out, err := w.route()
	for c.replicas.OutlastSilence(ctx, deadline, &w.p.Plan, err) {
		out, err = w.route()
	}
	if err != nil {
		return Response{}, w.clientError(err)
	}
	out.inexact = markPartial(out.inexact, w.partial)
	if out.inexact == inexactCondition || out.inexact == inexactPartial {
		c.stats.countInexact(out.inexact)
	}
	if w.ReturnValue {
		return w.responseWithValue(out)
	}
	return w.response(out), nil
}

// accept validates a client's write, plans it, and sets its timestamp, expiry deadline and kind.
func (c *Coordinator) accept(ctx context.Context, generation uint64, req WriteRequest) (write, error) {
	p, err := c.planRequest(ctx, generation, req.Keyspace, req.Key, req.Options)
	if err != nil {
		return write{}, err
	}
	if req.Operation {
		// A key has one queue for all zones, so a local quorum does not apply.
		p.LocalR, p.LocalW = false, false
	}
	if err := cmp.Or(checkSize(p, req), p.CheckLocalWrite()); err != nil {
		return write{}, err
	}

	w := write{c: c, ctx: ctx, p: p, change: change{WriteRequest: req}}
	w.late = w.isLate()
	w.seemsFirstAttempt = req.RetryAge == 0
	w.Value.TimeMs = uint64(c.settings.Timestamp().UnixMilli())
	w.setDeadline()
	if err := w.classify(); err != nil {
		return write{}, err
	}
	if err := w.checkValue(); err != nil {
		return write{}, err
	}
	if w.Keep != (Keep{}) {
		if err := w.keepAttributes(); err != nil {
			return write{}, err
		}
	}
	w.setFlags()
	return w, nil
}

// route finds a node that coordinates the write, and returns its outcome. It skips nodes that are
// unreachable or that refuse the write, as one with a full disk does.
func (w *write) route() (outcome, error) {
	c, self := w.c, w.c.settings.Self
	isPrimary := w.p.IsPrimary(self)
	failures := &forwardError{}

	// First choice: this node, as a primary.
	if isPrimary && w.mayRunLocalRound() && c.checkDisk() == nil {
		if out, done, err := w.tryLocalRound(); done {
			return out, err
		}
	}
	if isPrimary {
		out, err := w.tryThisNode("")
		if refusalCode(err) == "" {
			return out, err
		}
		failures.record(err)
	}

	// The remaining choices share one claim, so only one of them can store the write.
	claimID := c.claims.begin()
	defer c.claims.end(claimID)
	otherFallbacks := slicesx.Except(w.p.Fallbacks(), self)
	allowsFallbacks := w.p.Sloppy && !needsVote(&w.p, w.kind) // fallbacks do not vote
	hasFallback := allowsFallbacks && (!isPrimary || len(otherFallbacks) > 0)

	// Second choice: another primary. Suspects are worth their delays only if no other node can take the write.
	primaries := slicesx.Except(w.p.Primaries(), self)
	if hasFallback && len(c.peers.Reachable(w.p.List)) >= w.p.W {
		primaries = c.peers.Reachable(primaries)
	}
	out, err := w.forward(primaries, claimID, hasFallback)
	if f, ok := errors.AsType[*forwardError](err); ok && f.noQuorum != nil {
		return outcome{}, f.noQuorum // a fallback would ask the same replicas
	}
	if err != nil && !isPrimary && needsVote(&w.p, w.kind) && c.claims.denyIfUnclaimed(claimID, w.p.Primaries()) {
		return outcome{}, unclaimedError(err)
	}
	if !failures.add(err) {
		return out, err
	}

	// Third choice: this node, as a fallback.
	if allowsFallbacks && !isPrimary {
		if !c.claims.take(claimID, self) {
			return outcome{}, coordinatorLost()
		}
		out, err := w.tryThisNode(w.p.HintFor(self))
		if refusalCode(err) == "" {
			return out, err
		}
		c.claims.release(claimID, self)
		failures.record(err)
	}

	// Last choice: another fallback.
	if allowsFallbacks && len(otherFallbacks) > 0 {
		out, err := w.forward(otherFallbacks, claimID, false)
		if !failures.add(err) {
			return out, err
		}
	}
	return outcome{}, failures.clientError()
}

// tryThisNode calls coordinateOrForward on a copy of the write. Coordinating changes a write, as when a
// delete gets a context. The next node that route tries, and the response, need it as the client sent it.
func (w *write) tryThisNode(hintFor string) (outcome, error) {
	if err := w.c.checkDisk(); err != nil {
		return outcome{}, err
	}
	attempt := *w
	attempt.hintFor = hintFor
	w.hasFreshCopy = false // for a later attempt
	return attempt.coordinateOrForward()
}

// coordinateOrForward coordinates the write on this node, unless a better node accepts it.
func (w *write) coordinateOrForward() (outcome, error) {
	c := w.c
	w.checkBusy()
	better := w.betterCoordinators()
	if len(better) == 0 {
		return w.coordinate()
	}

	// This node now acts as the forwarding node, so it must hold the write before it offers it to others.
	if err := w.claim(); err != nil {
		return outcome{}, err
	}
	w.hasFreshCopy = false
	claimID := c.claims.begin()
	defer c.claims.end(claimID)
	out, err := w.forward(better, claimID, true)
	if _, noneAccepted := errors.AsType[*forwardError](err); !noneAccepted {
		return out, err
	}
	if !c.claims.take(claimID, c.settings.Self) {
		return outcome{}, coordinatorLost()
	}
	return w.coordinate()
}

// checkBusy sets w.busy. It ignores a read error, which storing the write reports.
func (w *write) checkBusy() {
	if w.exact && !w.kind.alwaysQueued() && w.refreshCopy() == nil {
		w.busy = w.needsQueue(w.known)
	}
}

// betterCoordinators returns the nodes that should coordinate the write instead of this one. For a write
// that needs the key's queue, those come earlier in the preference list. For any other write, they are
// the primaries that can store it without adding an actor to the key's context.
func (w *write) betterCoordinators() []string {
	isPrimary := w.hintFor == ""
	switch {
	case w.boundForQueue() && isPrimary:
		return w.c.queueHosts(w.p.Primaries())
	case w.boundForQueue():
		return w.c.queueHosts(w.p.Fallbacks())
	case isPrimary:
		return w.preferredWriters()
	}
	return nil
}

// boundForQueue reports whether the write is already known to need the key's queue.
func (w *write) boundForQueue() bool { return w.kind.alwaysQueued() || w.busy }

// coordinateHere executes the write on this node. It claims a forwarded write before it stores it.
func (w *write) coordinateHere() (outcome, error) {
	if w.kind.alwaysQueued() {
		// These depend on the current value, so the queue does their reads and looks for their receipts.
		if err := w.claim(); err != nil {
			return outcome{}, err
		}
		return w.runInQueue()
	}

	f, err := w.learn()
	if err != nil {
		return outcome{}, err
	}
	out, isRetry, err := w.answerRetry(f)
	if err != nil {
		return outcome{}, err
	}
	if isRetry {
		// The receipt may be that of this very request, if another node has claimed and stored it.
		// The claim then fails, and the client gets that node's answer, which is not marked as a retry.
		return out, w.claim()
	}
	out, err = w.store(f)
	if err == nil {
		out = w.repeatIfUndone(out)
	}
	out.inexact = markPartial(out.inexact, w.partial)
	return out, err
}

// store stores a put or delete whose receipt was not among f.
func (w *write) store(f findings) (outcome, error) {
	sentContext := w.clientContext // a delete without a context is about to get one
	nothingToDelete, err := w.useCurrentValue(f)
	if err != nil || nothingToDelete {
		return outcome{token: w.Token}, err
	}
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
		w.clientContext = sentContext
		return w.answerOvertaken()
	}
	return out, AsError(err)
}
