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
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/outcome"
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

// coordinate executes the write on this node, unless it needs a queue that this node has handed over.
func (w *write) coordinate() (outcome.Outcome, error) {
	h := w.c.settings.Handover
	if h == nil || !w.boundForQueue() || w.LocalRound {
		return w.coordinateHere()
	}
	sender := w.unclaimed.From
	mayRefuse := sender != "" && !h.HasInformed(sender)
	if mayRefuse && w.c.hosts.IsAside() && len(w.successors()) > 0 {
		return outcome.Outcome{}, handedOver()
	}
	if sender != "" && w.isOfferOf(sender) && w.mustStayOnSlowNode(w.c.settings.Members.Distance(sender)) {
		return outcome.Outcome{}, offerDeclined()
	}
	// The claim comes first, or a node that begins to drain would have to wait for it too.
	if w.Kind.AlwaysQueued() {
		if err := w.claim(); err != nil {
			return outcome.Outcome{}, err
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
func (w *write) coordinateDuringHandover(mayRefuse bool) (outcome.Outcome, error) {
	h := w.c.settings.Handover
	if len(w.successors()) == 0 {
		return w.coordinateHere()
	}
	// Without the claim, the sender would ask the next primary while the write waits here.
	if err := w.claim(); err != nil {
		return outcome.Outcome{}, err
	}
	w.HasFreshCopy = false
	if w.c.enterQueues(w.Ctx, w.c.peers.LongestRoundTrip(w.successors()...)) {
		defer h.Leave()
		return w.coordinateHere()
	}
	if mayRefuse {
		return outcome.Outcome{}, handedOver()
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

// hostOrder returns the nodes that may run the write's queue, in the order in which they do.
func (w *write) hostOrder() []string {
	if w.HintFor != "" {
		return w.Plan.Fallbacks()
	}
	return w.Plan.QueueOrder()
}

// successors returns the reachable nodes that run the key's queue when this one does not.
func (w *write) successors() []string {
	nodes := w.hostOrder()
	return w.c.peers.Reachable(nodes[slices.Index(nodes, w.c.settings.Self)+1:])
}

// isOfferOf reports whether a node has forwarded the write only because it is aside.
func (w *write) isOfferOf(sender string) bool {
	nodes := w.hostOrder()
	return sender == w.c.hosts.Aside() && slices.Contains(nodes[:slices.Index(nodes, w.c.settings.Self)+1], sender)
}

// mustStayOnSlowNode reports whether the write would miss its deadline on any other node. If its quorum needs the slow
// node, each of its steps there takes a slow round trip too.
func (w *write) mustStayOnSlowNode(roundTrip time.Duration) bool {
	c, p := w.c, &w.Plan
	isNeeded := len(c.peers.Reachable(p.Primaries())) <= max(p.R, p.W, p.Majority())
	return isNeeded && time.Until(c.peers.Deadline(w.Ctx)) < (offerRoundTrips+ownRoundTrips)*roundTrip+deadlineMargin
}

// isTooUrgentToOffer reports whether the write has no time for the round trips of an offer, but may succeed on this node,
// which can be its whole write quorum.
func (w *write) isTooUrgentToOffer(roundTrip time.Duration) bool {
	mayNeedNoOther := w.Plan.W == 1 || w.Plan.LocalW
	return mayNeedNoOther && time.Until(w.c.peers.Deadline(w.Ctx)) < offerRoundTrips*roundTrip+deadlineMargin
}

// offerDeclined is the answer to an offer if mustStayOnSlowNode is true. The slow node is the last to learn that another
// has failed. MaybeStored keeps it from asking that node next.
func offerDeclined() error {
	return &problem.Error{Code: problem.QuorumUnmet, Detail: "the quorum needs a node that is slow", Retryable: true, MaybeStored: true}
}

// offerToSuccessors forwards the write. If isTaken is false, no other node has stored it, and none still can.
func (w *write) offerToSuccessors() (out outcome.Outcome, isTaken bool, err error) {
	c, p, nodes := w.c, &w.Plan, w.successors()
	roundTrip := c.peers.LongestRoundTrip(nodes...)
	if w.mustStayOnSlowNode(roundTrip) || w.isTooUrgentToOffer(roundTrip) {
		return outcome.Outcome{}, false, nil
	}
	// A write that needs no other primary must succeed even if this node has just been cut off. Its read then takes
	// a hedge delay to find that out.
	patience := time.Until(c.peers.Deadline(w.Ctx))
	mayUseFallbacks := p.Sloppy && len(p.Fallbacks()) > 0 && !classify.NeedsVote(p, w.Kind)
	if p.W == 1 || mayUseFallbacks {
		patience = max(patience-c.peers.HedgeDelay(nodes...), roundTrip+calls.BaseHedgeDelay)
	}

	claimID := c.forwarder.Claims.Begin()
	defer c.forwarder.Claims.End(claimID)
	ctx, cancel := context.WithCancel(w.Ctx)
	defer cancel()
	checked := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		defer close(checked)
		if c.forwarder.Claims.DenyIfUnclaimed(claimID, nodes) {
			cancel()
		}
	})
	offer := *w
	offer.Ctx = ctx
	out, err = offer.forward(nodes, claimID, true)
	if !timer.Stop() {
		<-checked // the claim must stay open until then
	}
	isTaken = err == nil || !c.forwarder.Claims.Take(claimID, c.settings.Self)
	return out, isTaken, err
}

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
		return len(r.writes) > 0 && r.writes[0].isOpen() && len(r.writes[0].successors()) == 0
	}), func() {}
}
