package replicas

// A read or write of a key sends a request to several replicas, and is decided when enough have replied.
// Three parts share that work:
//
//   - A quorum.Tracker does no I/O. It decides which nodes to ask, and when the replies are a quorum.
//   - A protocol, quorumRead or Write, builds the messages and interprets the replies.
//   - A fanout sends the messages, and passes replies, errors and the passing of time to the other two.
//
// Invariants:
//
//   - A fanout has no goroutine. Each event takes its lock, updates the tracker, and ends with
//     advanceAndUnlock, on the goroutine of a connection, of the scheduler or of the caller.
//   - The result is set once. The fanout goes on after that until no request is outstanding or the deadline
//     has passed, so that slow replicas get a write too, and a read can repair them.
//   - From start to finish it is counted in Settings.Flights, so barriers wait for its late messages.
//
// Example: a write with W=2 goes to n1, n2 and n3, and n3 is paused. The acknowledgements of n1 and n2 decide
// it, and the client is answered. The checks after 100 and 200 ms report n3 to the failure detector. At 250 ms
// the tracker asks the fallback n4, which stores a hint for n3. The fanout finishes at the deadline, when it
// stops waiting for n3.

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
)

// protocol is the part of a fanout that differs between reads and writes. Its methods run with the
// fanout's lock held.
type protocol interface {
	// request returns the message for a replica.
	request(to quorum.Target) wire.Message
	// onReply reports the result of a request to the tracker.
	onReply(node string, m wire.Message, err error)
	// onOverdue is called whenever a check finds outstanding requests.
	onOverdue()
	// decide reports whether the result is known, and its error. It must decide if the tracker is done.
	decide() (decided bool, err error)
	// finish is called once, when no request is outstanding.
	finish()
}

// fanout sends one read or write to the replicas of a key.
type fanout struct {
	c        *Client
	ctx      context.Context
	protocol protocol
	// batch, if not nil, combines the messages with those for other keys.
	batch *batchSender
	// generation is the group in Settings.Flights: that of the request, and from the start that of the fanout.
	generation uint64
	deadline   time.Time
	// slot is the fanout's entry in the scheduler, which calls Check to notice overdue replies and the
	// deadline. After init, only the scheduler accesses its fields.
	slot calls.Slot

	// err and localQuorum are set before decided is closed. localQuorum means that the quorum was met in
	// the client's zone.
	decided     chan struct{}
	err         error
	localQuorum bool

	// mu guards the remaining fields and the state of the protocol.
	mu                           sync.Mutex
	tracker                      quorum.Tracker
	started, hasResult, finished bool
	// calls only grows. A node has at most one open call.
	calls    []replicaCall
	callsBuf [3]replicaCall
}

// replicaCall is one request to a replica, or the sync of the local write.
type replicaCall struct {
	node    string
	open    bool
	sent    time.Time
	pending peer.PendingCall
	// strikes is how often the call has been reported as overdue to the failure detector. hedges is
	// the number of hedge delays that had passed when it was last reported as slow to the tracker.
	strikes, hedges uint16
}

func (f *fanout) init(ctx context.Context, c *Client, p protocol, q quorum.Plan, generation uint64, batch *batchSender) {
	f.c = c
	f.ctx = ctx
	f.protocol = p
	f.generation = generation
	f.batch = batch
	f.slot.Owner = f
	f.deadline = c.peers.Deadline(ctx)
	f.tracker = quorum.New(q)
	f.calls = f.callsBuf[:0]
	f.decided = make(chan struct{})
}

// startAndUnlock sends the first requests and releases f.mu.
func (f *fanout) startAndUnlock(firstCheck time.Duration) {
	if !f.c.work.AddBackground() {
		err := calls.Stopping()
		_, err.MaybeStored = f.protocol.(*Write) // this node has applied a write before it replicates it
		f.setResult(err)
		f.mu.Unlock()
		return
	}
	f.started = true
	f.generation = f.c.settings.Flights.Extend(f.generation)
	f.scheduleCheck(firstCheck)
	f.advanceAndUnlock()
}

// wait returns the result, at the latest at the deadline. It does not select on ctx.Done, because
// that would create a timer for every request; Check notices a cancellation instead.
func (f *fanout) wait() error {
	<-f.decided
	return f.err
}

func (f *fanout) setResult(err error) {
	if !f.hasResult {
		f.hasResult = true
		f.err = err
		f.localQuorum = f.tracker.Local()
		close(f.decided)
	}
}

// OnReply implements peer.ReplyHandler.
func (f *fanout) OnReply(node string, m wire.Message, err error) {
	if f.batch == nil { // a batchSender reports once for all of its keys
		f.c.peers.ObserveReply(node, err)
	}
	f.mu.Lock()
	switch call := f.openCall(node); {
	case call == nil: // the reply came after the deadline
	case errors.Is(err, errReadAlone):
		// The replica has not failed, so no fallback may count in its place.
		f.setResult(err)
		f.expire(err)
	case errors.Is(err, context.DeadlineExceeded) && time.Until(f.deadline) <= 0:
		// The time is up for all replicas, so it is too late to ask a fallback.
		f.expire(err)
	default:
		f.protocol.onReply(node, m, err)
		call.open = false
	}
	f.advanceAndUnlock()
}

func (f *fanout) openCall(node string) *replicaCall {
	for i := range f.calls {
		if call := &f.calls[i]; call.open && call.node == node {
			return call
		}
	}
	return nil
}

// advanceAndUnlock acts on the state of the tracker after an event: it sets the result once that is known,
// finishes if no request is outstanding, and otherwise sends the requests that the tracker asks for.
func (f *fanout) advanceAndUnlock() {
	defer f.mu.Unlock()
	if !f.started || f.finished {
		return
	}
	if !f.hasResult {
		if decided, err := f.protocol.decide(); decided {
			f.setResult(err)
		}
	}
	if f.tracker.Done() {
		f.finished = true
		f.c.peers.Scheduler.Remove(&f.slot)
		f.protocol.finish()
		f.c.settings.Flights.End(f.generation)
		f.c.work.Done()
		return
	}
	for to, ok := f.tracker.Next(); ok; to, ok = f.tracker.Next() {
		f.send(to)
	}
}

// send releases the lock while it sends, because the sender may call OnReply at once.
func (f *fanout) send(to quorum.Target) {
	sender := f.c.peers.Sender
	if f.batch != nil {
		sender = f.batch
	}
	m := f.protocol.request(to)
	now := calls.Now()
	i := len(f.calls) // an index, because f.calls may grow while the lock is released
	f.calls = append(f.calls, replicaCall{node: to.Node, open: true, sent: now})
	f.mu.Unlock()
	pending := sender.Send(to.Node, m, f.deadline.Sub(now), f)
	f.mu.Lock()
	f.calls[i].pending = pending
	if !f.calls[i].open {
		pending.Cancel()
	}
}

// scheduleCheck has the scheduler call Check after a delay, or at the deadline if that is earlier.
func (f *fanout) scheduleCheck(delay time.Duration) {
	if f.batch != nil {
		delay = max(delay, calls.BaseHedgeDelay) // a combined message takes longer than one for a single key
	}
	f.c.peers.Scheduler.Add(&f.slot, calls.Earlier(calls.Now().Add(delay), f.deadline))
}

// Check implements calls.Scheduled. It handles cancellation, the deadline, and replicas that do not reply.
func (f *fanout) Check() {
	f.mu.Lock()
	defer f.advanceAndUnlock()
	if !f.hasResult && errors.Is(f.ctx.Err(), context.Canceled) {
		f.setResult(context.Canceled)
	}
	switch now := calls.Now(); {
	case f.finished:
	case f.c.work.Context().Err() != nil:
		f.expire(context.Canceled)
	case !now.Before(f.deadline):
		f.expire(context.DeadlineExceeded)
	default:
		f.protocol.onOverdue()
		for i := range f.calls {
			if call := &f.calls[i]; call.open {
				f.checkCall(call, now.Sub(call.sent))
			}
		}
		f.scheduleCheck(calls.CheckInterval)
	}
}

// checkCall handles a call that is still unanswered. After every calls.StrikeInterval it reports the node
// to the failure detector, and after every hedge delay it has the tracker ask a fallback.
func (f *fanout) checkCall(call *replicaCall, waited time.Duration) {
	peers := f.c.peers
	delay := peers.HedgeDelay(call.node)
	hedgeDue := waited >= time.Duration(call.hedges+1)*delay
	strikeDue := waited >= calls.NextStrikeAfter(int(call.strikes), delay)
	// A batchSender reports once for all of its keys.
	if f.batch == nil && (hedgeDue || strikeDue) {
		call.strikes++
		peers.Observe(call.node, cluster.ErrOverdue)
	}
	// A node that is merely slow keeps its place in the quorum. A fallback counts instead of it only if it
	// also seems to be down.
	reachable := peers.Members.Reachable(call.node)
	if !reachable && waited >= calls.BaseHedgeDelay {
		f.tracker.Unreachable(call.node)
	}
	// A reachable replica that is slow with a batch is busy. Hints for all keys would only add load.
	if hedgeDue && (f.batch == nil || !reachable) {
		call.hedges = uint16(waited / delay)
		f.tracker.Slow(call.node)
	}
}

// expire fails all open calls.
func (f *fanout) expire(err error) {
	f.tracker.Expire(err)
	for i := range f.calls {
		f.calls[i].open = false
		f.calls[i].pending.Cancel()
	}
}

// quorumError describes a missed quorum. request is "read" or "write".
func (f *fanout) quorumError(request string) *problem.Error {
	if f.tracker.Local() {
		request = "local " + request
	}
	have, need := f.tracker.Progress()
	e := quorum.Unmet("the "+request, have, need, f.tracker.Failures())
	e.Code = commonRefusal(f.tracker.Failures())
	return e
}

// commonRefusal returns the code with which all failed nodes have refused, or else QuorumUnmet.
func commonRefusal(failures []quorum.Failure) problem.Code {
	code := problem.QuorumUnmet
	for i, f := range failures {
		next := calls.RefusalCode(f.Err)
		if next == "" || (i > 0 && next != code) {
			return problem.QuorumUnmet
		}
		code = next
	}
	return code
}
