package coordinator

// A node that has become slow hands over its queues; see package slownode. The other nodes then take it for the last
// of each key's primaries. This file has what the slow node does with a write that it would have queued:
//
//	the write comes from                                the slow node
//	--------------------------------------------------  --------------------------------------------------
//	a node that does not yet know of the hand-over      refuses it, so that the sender asks the next primary
//	a client, or a node that has tried the others       offers it to the primaries after itself
//	anyone, if no other primary can take it in time     runs it, as it would without the hand-over
//
// The last row opens a second queue, as the loss of a node may. The write would otherwise fail.

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/problem"
)

// Handover is the state of the hand-over of a slow node's queues. [slownode.Monitor] describes the methods.
type Handover interface {
	Aside() string
	HasInformed(id string) bool
	TryEnter() bool
	Enter(ctx context.Context) bool
	Leave()
}

const (
	// ownRoundTrips is the most that a write in this node's queue takes: a vote has three.
	ownRoundTrips = 3
	// offerRoundTrips is what another node adds to that, for the forwarded write and its claim.
	offerRoundTrips = 2
	// deadlineMargin is the time that a write needs besides its round trips.
	deadlineMargin = 100 * time.Millisecond
)

// aside returns the member that has handed over its queues, or "".
func (c *Coordinator) aside() string {
	if c.settings.Handover == nil {
		return ""
	}
	return c.settings.Handover.Aside()
}

// withLast returns nodes with one of them moved to the end. It does not change nodes.
func withLast(nodes []string, last string) []string {
	i := slices.Index(nodes, last)
	if i < 0 {
		return nodes
	}
	return slices.Concat(nodes[:i], nodes[i+1:], nodes[i:i+1])
}

// coordinate executes the write on this node, unless it needs a queue that this node has handed over.
func (w *write) coordinate() (outcome, error) {
	h := w.c.settings.Handover
	if h == nil || !w.boundForQueue() || w.localRound {
		return w.coordinateHere()
	}
	sender := w.unclaimed.from
	mayRefuse := sender != "" && !h.HasInformed(sender)
	if mayRefuse && h.Aside() == w.c.settings.Self && len(w.successors()) > 0 {
		return outcome{}, handedOver()
	}
	// The claim comes first, or a node that begins to drain would have to wait for it too.
	if w.kind.alwaysQueued() {
		if err := w.claim(); err != nil {
			return outcome{}, err
		}
	}
	if !h.TryEnter() {
		return w.coordinateDuringHandover(mayRefuse)
	}
	defer h.Leave()
	return w.coordinateHere()
}

func handedOver() error {
	return &problem.Error{Code: problem.NotReady, Detail: "the node is slow, and has handed over its queues", Retryable: true}
}

// coordinateDuringHandover is like coordinate, on a node whose queues are moving or elsewhere.
func (w *write) coordinateDuringHandover(mayRefuse bool) (outcome, error) {
	h := w.c.settings.Handover
	if len(w.successors()) == 0 {
		return w.coordinateHere()
	}
	// Without the claim, the sender would ask the next primary while the write waits here.
	if err := w.claim(); err != nil {
		return outcome{}, err
	}
	w.hasFreshCopy = false
	if w.c.enterQueues(w.ctx, w.c.peers.LongestRoundTrip(w.successors()...)) {
		defer h.Leave()
		return w.coordinateHere()
	}
	if mayRefuse {
		return outcome{}, handedOver()
	}
	if out, isTaken, err := w.offerToSuccessors(); isTaken {
		return out, err
	}
	return w.coordinateHere()
}

// enterQueues is Handover.Enter, but waits only as long as the write can still end in time.
func (c *Coordinator) enterQueues(ctx context.Context, roundTrip time.Duration) bool {
	ctx, cancel := context.WithDeadline(ctx, c.peers.Deadline(ctx).Add(-ownRoundTrips*roundTrip-deadlineMargin))
	defer cancel()
	return c.settings.Handover.Enter(ctx)
}

// successors returns the reachable nodes that run the key's queue when this one does not, in their order.
func (w *write) successors() []string {
	nodes := w.p.Primaries()
	if w.hintFor != "" {
		nodes = w.p.Fallbacks()
	}
	return w.c.peers.Reachable(nodes[slices.Index(nodes, w.c.settings.Self)+1:])
}

// offerToSuccessors forwards the write. If isTaken is false, no other node has stored it, and none still can.
func (w *write) offerToSuccessors() (out outcome, isTaken bool, err error) {
	c, p, nodes := w.c, &w.p, w.successors()
	roundTrip := c.peers.LongestRoundTrip(nodes...)
	timeLeft := time.Until(c.peers.Deadline(w.ctx))

	// If the quorum needs this node, each step of the other one takes a slow round trip too.
	isNeeded := len(c.peers.Reachable(p.Primaries())) <= max(p.R, p.W, p.majority())
	if isNeeded && timeLeft < (offerRoundTrips+ownRoundTrips)*roundTrip+deadlineMargin {
		return outcome{}, false, nil
	}
	// A write that needs no other primary must succeed even if this node has just been cut off. Its read then takes
	// a hedge delay to find that out.
	patience := timeLeft
	mayUseFallbacks := p.Sloppy && len(p.Fallbacks()) > 0 && !needsVote(p, w.kind)
	if p.W == 1 || mayUseFallbacks {
		patience = max(timeLeft-c.peers.HedgeDelay(nodes...), roundTrip+calls.BaseHedgeDelay)
	}

	claimID := c.claims.begin()
	defer c.claims.end(claimID)
	offer := *w
	ctx, cancel := context.WithCancelCause(w.ctx)
	defer cancel(nil)
	offer.ctx = ctx
	gaveUp := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		defer close(gaveUp)
		if c.claims.denyIfUnclaimed(claimID, nodes) {
			cancel(errUnclaimed)
		}
	})
	out, err = offer.forward(nodes, claimID, true)
	if !timer.Stop() {
		<-gaveUp // the claim must stay open until then
	}
	_, noneAccepted := errors.AsType[*forwardError](err)
	if !noneAccepted && !errors.Is(context.Cause(ctx), errUnclaimed) {
		return out, true, err
	}
	if !c.claims.take(claimID, c.settings.Self) {
		return outcome{}, true, coordinatorLost()
	}
	return outcome{}, false, nil
}

var errUnclaimed = errors.New("no node has claimed the write in time")

// enterRuns returns the runs that this node should store, and a function to call afterwards. The batch leaves the
// others to Write.
func (b batchWriter) enterRuns(runs []*keyRun) (hosted []*keyRun, leave func()) {
	c, h := b.c, b.c.settings.Handover
	if h == nil {
		return runs, func() {}
	}
	if h.TryEnter() {
		return runs, h.Leave
	}
	members := cluster.IDs(c.settings.Members.View().Members)
	if c.enterQueues(b.ctx, c.peers.LongestRoundTrip(c.peers.Reachable(members)...)) {
		return runs, h.Leave
	}
	return slicesx.Filter(runs, func(r *keyRun) bool {
		return len(r.writes) > 0 && !r.writes[0].runsAlone && len(r.writes[0].successors()) == 0
	}), func() {}
}
