package calls

import (
	"context"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// maxStrikes is how often a peerCall is reported as overdue. Two reports make a silent node suspect.
const maxStrikes = 2

// peerCall is a request to one node that is not part of a fanout. It reports the node to the failure
// detector while the reply is overdue, and when the call ends; see peers.go.
//
// A blocking call ends when Transport.Call returns. An asynchronous call has no goroutine and no context, so
// the scheduler also ends it at its deadline or after Close.
type peerCall struct {
	peers      *Peers
	node       string
	sent       time.Time
	hedgeDelay time.Duration
	// async is nil for a blocking call.
	async *asyncRequest
	// isWorking may be nil; see CallWithDelay.
	isWorking func() bool
	// slot belongs to the scheduler.
	slot Slot

	mu struct {
		sync.Mutex
		ended   bool
		strikes int
		pending peer.PendingCall
	}
}

// asyncRequest is the state that the calls of one CallEach share.
type asyncRequest struct {
	deadline time.Time
	onResult func(peer.Result[wire.Message])
}

// Call sends a request and waits for its reply.
func (ps *Peers) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	return ps.CallWithDelay(ctx, node, m, ps.HedgeDelay(node), nil)
}

// CallWithDelay is like Call, but the caller chooses the delay after which the node counts as slow. isWorking,
// if not nil, reports whether the node is known to work on the request, which is then not overdue.
func (ps *Peers) CallWithDelay(ctx context.Context, node string, m wire.Message, hedgeDelay time.Duration, isWorking func() bool) (wire.Message, error) {
	call := &peerCall{node: node, hedgeDelay: hedgeDelay, isWorking: isWorking}
	ps.start(call)
	reply, err := ps.Transport.Call(ctx, call.node, m)
	call.OnReply(call.node, reply, err)
	return reply, err
}

// CallEach sends m to the nodes and does not wait. It calls onResult exactly once for each, at the latest
// soon after the timeout or Close. onResult must not block, and may run concurrently.
func (ps *Peers) CallEach(nodes []string, m wire.Message, timeout time.Duration, onResult func(peer.Result[wire.Message])) {
	request := &asyncRequest{deadline: Now().Add(timeout), onResult: onResult}
	for _, node := range nodes {
		if !ps.Work.AddBackground() {
			onResult(peer.Result[wire.Message]{Node: node, Err: Stopping()})
			continue
		}
		call := &peerCall{node: node, hedgeDelay: ps.HedgeDelay(node), async: request}
		ps.start(call)
		pending := ps.Sender.Send(node, m, timeout, call) // may call OnReply at once
		call.mu.Lock()
		call.mu.pending = pending
		if call.mu.ended {
			pending.Cancel()
		}
		call.mu.Unlock()
	}
}

// start starts the clock of a request that the caller is about to send.
func (ps *Peers) start(call *peerCall) {
	call.peers = ps
	call.sent = Now()
	call.slot.Owner = call
	firstCheck := call.sent.Add(StrikeInterval(call.hedgeDelay))
	if call.async != nil {
		// An asynchronous call is checked at the same times as a write's fanout.
		firstCheck = Earlier(call.sent.Add(StrikeInterval(BaseHedgeDelay)), call.async.deadline)
	}
	ps.Scheduler.Add(&call.slot, firstCheck)
}

// OnReply implements peer.ReplyHandler.
func (call *peerCall) OnReply(_ string, m wire.Message, err error) {
	call.mu.Lock()
	defer call.mu.Unlock()
	if !call.mu.ended {
		call.endLocked(m, err)
	}
}

func (call *peerCall) endLocked(m wire.Message, err error) {
	call.mu.ended = true
	call.peers.Scheduler.Remove(&call.slot)
	call.peers.ObserveReply(call.node, err)
	if call.async != nil {
		call.async.onResult(peer.Result[wire.Message]{Node: call.node, Reply: m, Err: err})
		call.peers.Work.Done()
	}
}

// Check implements Scheduled.
func (call *peerCall) Check() {
	call.mu.Lock()
	defer call.mu.Unlock()
	if call.mu.ended {
		return
	}
	ps, now := call.peers, Now()
	if err := call.expired(now); err != nil {
		call.mu.pending.Cancel()
		call.endLocked(nil, err)
		return
	}
	if call.mu.strikes < maxStrikes && !now.Before(call.nextStrikeLocked()) {
		call.mu.strikes++
		if call.isWorking == nil || !call.isWorking() {
			ps.Observe(call.node, cluster.ErrOverdue)
		}
	}
	switch {
	case call.async != nil:
		// Nothing else tells the call about Close, so it polls.
		ps.Scheduler.Add(&call.slot, Earlier(now.Add(CheckInterval), call.async.deadline))
	case call.mu.strikes < maxStrikes:
		ps.Scheduler.Add(&call.slot, call.nextStrikeLocked())
	}
}

func (call *peerCall) nextStrikeLocked() time.Time {
	return call.sent.Add(NextStrikeAfter(call.mu.strikes, call.hedgeDelay))
}

// expired returns the reason why an asynchronous call must end without a reply, or nil.
func (call *peerCall) expired(now time.Time) error {
	if call.async == nil {
		return nil
	}
	if err := call.peers.Work.ctx.Err(); err != nil {
		return err
	}
	if !now.Before(call.async.deadline) {
		return context.DeadlineExceeded
	}
	return nil
}
