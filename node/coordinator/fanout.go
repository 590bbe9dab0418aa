package coordinator

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/model/quorum"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// checkInterval is how often a fanout with overdue replies looks for slow and unreachable replicas.
const checkInterval = baseHedgeDelay / 5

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

// fanout sends one read or write to the replicas of a key. It has no goroutine or timer: replies and
// the coordinator's scheduler drive it. After the result is decided it continues until all replicas
// have replied or the deadline has passed.
type fanout struct {
	c        *Coordinator
	ctx      context.Context
	protocol protocol
	// batch, if not nil, combines the messages with those for other keys.
	batch      *batchSender
	generation uint64
	deadline   time.Time
	// slot belongs to the scheduler.
	slot schedulerSlot

	// err and local are set before decided is closed. local means that a local quorum was met.
	decided chan struct{}
	err     error
	local   bool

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

func (f *fanout) init(ctx context.Context, c *Coordinator, p protocol, q quorum.Plan, batch *batchSender) {
	f.c, f.ctx, f.protocol, f.batch = c, ctx, p, batch
	f.deadline = c.deadline(ctx)
	f.tracker = quorum.New(q)
	f.calls = f.callsBuf[:0]
	f.decided = make(chan struct{})
}

// startAndUnlock sends the first requests and releases f.mu. generation is the request's generation
// in Settings.Flights.
func (f *fanout) startAndUnlock(generation uint64, firstCheck time.Duration) {
	if !f.c.addWork() {
		f.setResult(&problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true, MaybeStored: true})
		f.mu.Unlock()
		return
	}
	f.started, f.generation = true, f.c.settings.Flights.Extend(generation)
	f.scheduleCheck(firstCheck)
	f.advanceAndUnlock()
}

// wait returns the result, at the latest at the deadline. It does not select on ctx.Done, because
// that would create a timer for every request; check notices a cancellation instead.
func (f *fanout) wait() error {
	<-f.decided
	return f.err
}

func (f *fanout) setResult(err error) {
	if !f.hasResult {
		f.hasResult, f.err, f.local = true, err, f.tracker.Local()
		close(f.decided)
	}
}

// OnReply implements peer.ReplyHandler.
func (f *fanout) OnReply(node string, m wire.Message, err error) {
	if f.batch == nil {
		f.c.observeReply(node, err)
	}
	f.mu.Lock()
	switch call := f.openCall(node); {
	case call == nil: // the reply came after the deadline
	case errors.Is(err, errReadAlone):
		// The replica has not failed, so no fallback may count in its place.
		f.setResult(err)
		f.expire(err)
	case errors.Is(err, context.DeadlineExceeded) && time.Until(f.deadline) <= 0:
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

// advanceAndUnlock acts on the state of the tracker after an event.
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
		f.c.scheduler.remove(f)
		f.protocol.finish()
		f.c.end(f.generation)
		return
	}
	for to, ok := f.tracker.Next(); ok; to, ok = f.tracker.Next() {
		f.send(to)
	}
}

// send releases the lock while it sends, because the sender may call OnReply at once.
func (f *fanout) send(to quorum.Target) {
	sender := f.c.settings.Sender
	if f.batch != nil {
		sender = f.batch
	}
	i, m, now := len(f.calls), f.protocol.request(to), timerNow()
	f.calls = append(f.calls, replicaCall{node: to.Node, open: true, sent: now})
	f.mu.Unlock()
	pending := sender.Send(to.Node, m, f.deadline.Sub(now), f)
	f.mu.Lock()
	f.calls[i].pending = pending
	if !f.calls[i].open {
		pending.Cancel()
	}
}

// scheduleCheck has the scheduler call check after a delay, or at the deadline if that is earlier.
func (f *fanout) scheduleCheck(delay time.Duration) {
	if f.batch != nil {
		delay = max(delay, baseHedgeDelay)
	}
	due := timerNow().Add(delay)
	if due.After(f.deadline) {
		due = f.deadline
	}
	f.c.scheduler.add(f, due)
}

// check handles the passing of time: cancellation, the deadline, and replicas that do not reply.
func (f *fanout) check() {
	f.mu.Lock()
	defer f.advanceAndUnlock()
	if !f.hasResult && errors.Is(f.ctx.Err(), context.Canceled) {
		f.setResult(context.Canceled)
	}
	switch now := timerNow(); {
	case f.finished:
	case f.c.background.Err() != nil:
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
		f.scheduleCheck(checkInterval)
	}
}

// checkCall handles a call that is still unanswered. After every strikeInterval it reports the node
// to the failure detector, and after every hedge delay it has the tracker ask a fallback.
func (f *fanout) checkCall(call *replicaCall, waited time.Duration) {
	delay := f.c.hedgeDelay(call.node)
	hedge := waited >= time.Duration(call.hedges+1)*delay
	// A batchSender reports once for all of its keys.
	if f.batch == nil && (hedge || waited >= time.Duration(call.strikes+1)*strikeInterval(delay)) {
		call.strikes++
		f.c.observe(call.node, cluster.ErrOverdue)
	}
	reachable := f.c.settings.Members.Reachable(call.node)
	if !reachable && waited >= baseHedgeDelay {
		f.tracker.Unreachable(call.node)
	}
	// A reachable replica that is slow with a batch is busy. Hints for all keys would only add load.
	if hedge && (f.batch == nil || !reachable) {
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
	e := quorumUnmet("the "+request, have, need, f.tracker.Failures())
	e.Code = commonRefusal(f.tracker.Failures())
	return e
}
