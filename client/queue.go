package client

// Without a queue, a burst of calls opens a connection for each, and they all time out together. So each pass over
// the endpoints needs a slot, and waits for it in the order of arrival. A call has none while it pauses between
// passes, or while the function of an update runs. Retries go first, because nodes recognize them only for some time.
//
// Responses adjust the number of slots; see concurrency.go. Three rules cover the times without responses:
//
//   - When calls begin to wait, slots are added at a steady rate until the first of the burst is answered. That adds
//     few for near nodes, and spares distant ones the round trips in which the limit would have to double.
//   - If nothing ends for unusually long, the slots in use are written off. Their requests are at a silent node, or
//     are slow by nature, and must not hold up the others. The waiting calls then count as a new burst.
//   - If nothing ends for half of the recent latency, slots are added as for a new burst. The limit can be too low
//     after a mix of near and distant keys.
//
// The TypeScript client does the same, except for the last rule.

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/client/internal/route"
)

const (
	// minSlots is the lowest limit. maxSlotsPerEndpoint is half of a node's default max_connections.
	minSlots, maxSlotsPerEndpoint = 256, 2048
	// Each rampInterval adds half of minSlots, up to maxRampSlots. Nodes that are near but busy look like distant
	// ones at first, and must be able to serve that many requests in time.
	rampInterval, maxRampSlots = 5 * time.Millisecond, 1024
	// maxShortLatency exceeds what distance explains. maxLongLatency is a third of a node's default max_timeout.
	maxShortLatency, maxLongLatency = 1250 * time.Millisecond, 10 * time.Second
	// maxStallFactor limits how far write-offs in a row slow down.
	maxStallFactor = 64
	// minOutage is the shortest time without a served call after which waiting calls give up.
	minOutage = 5 * time.Second
)

var errOutage = errors.New("no endpoint answered while the call waited for a connection")

// queues has a client's queues. Both are nil if its calls never wait.
type queues struct {
	// short is for requests for one key, and long for all others, so that batches do not delay them.
	short, long *queue
}

func newQueues(o Options) queues {
	switch {
	case o.MaxConnections > 0:
		q := newQueue(o.MaxConnections, o.MaxConnections, maxLongLatency)
		return queues{short: q, long: q}
	case o.MaxConnections < 0, o.FailFast:
		return queues{}
	}
	highest := maxSlotsPerEndpoint * len(o.Endpoints)
	return queues{short: newQueue(minSlots, highest, maxShortLatency), long: newQueue(minSlots, highest, maxLongLatency)}
}

// forRequest returns the queue in which r waits, or nil.
func (qs queues) forRequest(r Request) *queue {
	switch {
	case r.Query.Has("wait"):
		return nil // a long poll would keep its slot for minutes
	case isForOneKey(r.Path) && !r.mayBeSlow():
		return qs.short
	}
	return qs.long
}

// queue hands out slots. It is safe for concurrent use.
type queue struct {
	mu struct {
		sync.Mutex
		concurrency
		// used counts all slots in use, and load those of the current generation, which are not written off.
		used, load, generation int
		// retries and firstPasses have the *waiter of each call that waits.
		retries, firstPasses list.List
		// timer calls onSilence while calls wait.
		timer *time.Timer
		// rampStart is when calls began to wait, or zero after the first of their burst has ended.
		rampStart time.Time
		// movedAt is when a slot was last released, added or written off.
		movedAt time.Time
		// stallFactor doubles with each write-off in a row, because all nodes may be stalled.
		stallFactor time.Duration
		// servedAt and failedAt are the ends of the latest passes with these outcomes.
		servedAt, failedAt time.Time
	}
}

// slot allows one pass over the endpoints.
type slot struct {
	started          time.Time
	load, generation int
	// excused is the part of the wait for the slot in which other calls were served. The rest may be an outage,
	// and counts toward the retry timeout.
	excused time.Duration
}

type waiter struct {
	since time.Time
	// outageTimeout is how long the call waits in an outage.
	outageTimeout time.Duration
	// slot or err is set when done is closed.
	done chan struct{}
	slot slot
	err  error
}

// passOutcome is what a pass says about the load on the nodes.
type passOutcome int

const (
	passServed passOutcome = iota
	// passServedLate has needed several attempts, so its duration is not that of a request.
	passServedLate
	passFailed
	passCanceled
)

func newQueue(lowest, highest int, maxLatency time.Duration) *queue {
	q := &queue{}
	q.mu.concurrency = concurrency{limit: float64(lowest), lowest: float64(lowest), highest: float64(highest), maxLatency: maxLatency}
	return q
}

// acquire waits for a slot, which the caller must release. In an outage, it fails after retryTime.
func (q *queue) acquire(ctx context.Context, retryTime time.Duration, isRetry bool) (slot, error) {
	q.mu.Lock()
	now := time.Now()
	if q.hasFreeSlotLocked() { // then no call waits
		defer q.mu.Unlock()
		return q.takeLocked(now), nil
	}
	if q.nextLineLocked() == nil {
		q.mu.rampStart, q.mu.movedAt, q.mu.stallFactor = now, now, 1
		q.scheduleLocked(rampInterval)
	}
	line := &q.mu.firstPasses
	if isRetry {
		line = &q.mu.retries
	}
	w := &waiter{since: now, outageTimeout: max(retryTime, minOutage), done: make(chan struct{})}
	place := line.PushBack(w)
	q.mu.Unlock()

	select {
	case <-w.done:
		return w.slot, w.err
	case <-ctx.Done():
	}
	q.mu.Lock()
	line.Remove(place) // does nothing if the wait has ended meanwhile
	hasSlot := !w.slot.started.IsZero()
	q.mu.Unlock()
	if hasSlot {
		q.release(w.slot, passCanceled)
	}
	return slot{}, ctx.Err()
}

func (q *queue) release(s slot, outcome passOutcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.mu.used--
	if s.generation == q.mu.generation {
		q.mu.load--
	}
	switch outcome {
	case passServed:
		q.mu.served(s.load, now.Sub(s.started))
		fallthrough
	case passServedLate:
		q.mu.servedAt = now
	case passFailed:
		q.mu.lower()
		q.mu.failedAt = now
	case passCanceled:
	}
	q.mu.movedAt, q.mu.stallFactor = now, 1
	if isOfBurst := q.mu.rampStart.Sub(s.started) <= rampInterval; isOfBurst {
		q.mu.rampStart = time.Time{}
	}
	q.admitLocked(now)
}

func (q *queue) hasFreeSlotLocked() bool {
	return q.mu.load < int(q.mu.limit) && q.mu.used < int(q.mu.highest)
}

func (q *queue) takeLocked(now time.Time) slot {
	q.mu.used++
	q.mu.load++
	return slot{started: now, load: q.mu.load, generation: q.mu.generation}
}

// nextLineLocked returns the list whose first call is next, or nil if no call waits.
func (q *queue) nextLineLocked() *list.List {
	switch {
	case q.mu.retries.Len() > 0:
		return &q.mu.retries
	case q.mu.firstPasses.Len() > 0:
		return &q.mu.firstPasses
	}
	return nil
}

// admitLocked hands out the free slots. It also ends the calls that have waited through an outage, because each
// would otherwise fail as slowly as those before it.
func (q *queue) admitLocked(now time.Time) {
	for line := q.nextLineLocked(); line != nil; line = q.nextLineLocked() {
		w := line.Front().Value.(*waiter)
		excused := max(q.mu.servedAt.Sub(w.since), 0)
		unservedSince := w.since.Add(excused)
		switch {
		case q.mu.failedAt.After(unservedSince) && now.Sub(unservedSince) >= w.outageTimeout:
			w.err = errOutage
		case q.hasFreeSlotLocked():
			w.slot = q.takeLocked(now)
			w.slot.excused = excused
		default:
			return
		}
		line.Remove(line.Front())
		close(w.done)
	}
}

func (q *queue) scheduleLocked(delay time.Duration) {
	if q.mu.timer != nil {
		q.mu.timer.Stop()
	}
	q.mu.timer = time.AfterFunc(delay, q.onSilence)
}

// onSilence applies the rules for times without responses.
func (q *queue) onSilence() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.nextLineLocked() == nil {
		return
	}
	now := time.Now()
	writtenOff := q.mu.used - q.mu.load
	rampRoom := min(maxRampSlots, q.mu.highest) - float64(writtenOff) - q.mu.limit
	isRamping := !q.mu.rampStart.IsZero() && rampRoom > 0
	switch {
	case isRamping:
		q.mu.raise(min(q.mu.lowest/2, rampRoom))
		q.mu.movedAt = now
	case now.Sub(q.mu.movedAt) >= q.mu.stallFactor*q.mu.stallTime():
		q.mu.generation++
		q.mu.load, q.mu.limit = 0, q.mu.lowest
		q.mu.rampStart, q.mu.movedAt = now, now
		isRamping = true
		q.mu.stallFactor = min(2*q.mu.stallFactor, maxStallFactor)
	case rampRoom > 0 && q.mu.seemsDistant(now.Sub(q.mu.movedAt)):
		q.mu.rampStart, isRamping = now, true
	}
	q.admitLocked(now)
	if isRamping {
		q.scheduleLocked(rampInterval)
	} else {
		q.scheduleLocked(route.MinOverdue)
	}
}
