package client

// Most of the cost of a small request does not depend on what it asks for: system calls on each side, and the wake-up of
// a thread. So concurrent calls to one endpoint are coalesced: they share an HTTP request, whose body has their requests
// as they would be sent alone. This file decides which calls do, and coalescedrequest.go sends them.
//
// That replaces only the round trip of one attempt. Retries, copies, deadlines, tokens and errors stay with each call.
//
// Invariants:
//
//   - A call waits at most maxCoalesceWait for others, and only while others are in progress.
//   - No call is coalesced until a request without calls has shown that the way to the node suits that.
//   - A call that has certainly not run is sent alone. A write that may have run is never sent again here.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/schema"
)

const (
	// minCoalescedCalls is the number of calls in progress from which a lane coalesces.
	minCoalescedCalls = 4
	// A request waits for further calls for at most maxCoalesceWait, and only until it has enoughCalls. So many
	// callers have several requests in progress, as they need for a node with many cores.
	maxCoalesceWait, enoughCalls = 2 * time.Millisecond, 16
	// A client is busy while it has busyCalls in coalesced requests, and has had a response to one within busyFor.
	busyCalls, busyFor = 12, 5 * time.Millisecond
	// maxCallBytes is the size of the largest call that is coalesced. callOverheadBytes bounds what sizeOfCall does not count.
	maxCallBytes, callOverheadBytes = 6 << 10, 128
	// A lane pauses for minLanePause after a setback. That doubles up to maxLanePause, unless it has worked for
	// settledAfter since the previous one.
	minLanePause, maxLanePause, settledAfter = 50 * time.Millisecond, 10 * time.Second, time.Second
	// maxRoundTrip is the distance up to which calls to an endpoint are coalesced.
	// One response within that time shows for nearFor that the endpoint is near, even if it is then busy.
	maxRoundTrip, nearFor = 25 * time.Millisecond, time.Minute
	// maxLanes limits the lanes of an endpoint. A new token leaves the old ones unused.
	maxLanes = 256
)

// laneKey is what the calls of a request have in common. Reads are apart, so that they do not wait for a sync.
type laneKey struct {
	keyspace, token string
	isRead          bool
}

// lane coalesces the calls of one laneKey to one endpoint.
type lane struct {
	pool *pool
	key  laneKey
	mu   struct {
		sync.Mutex
		// calls counts all calls in progress, and unanswered the requests whose response has not begun.
		calls, unanswered int
		// latest and quickest are times until a response has begun, since the last check.
		latest, quickest time.Duration
		// nearAt is when a call has last taken less than maxRoundTrip.
		nearAt time.Time
		// next is the request that calls can still join, or nil.
		next *coalescedRequest

		// openSince is zero while calls go alone. A check may then begin at checkAt, unless one is running.
		openSince, checkAt time.Time
		isChecking         bool
		pause              time.Duration
		clocks             nodeClocks
	}
}

// laneCall is an attempt that waits for a coalesced request, or is in one.
type laneCall struct {
	request Request
	size    int
	shared  *coalescedRequest
	// done is closed when the call has its outcome. If resp and err are both nil, it must be sent alone.
	done chan struct{}
	resp *http.Response
	err  error
	// isSettled is true once it has that outcome, or its caller has left. The lane's lock guards it.
	isSettled bool
}

// isBusy reports whether an endpoint should keep its turn, so that calls meet. A silent one loses it after busyFor.
func (ps *pools) isBusy() bool {
	if ps == nil || ps.coalescedCalls.Load() < busyCalls {
		return false
	}
	last := ps.lastFrames.Load()
	return last != nil && time.Since(*last) < busyFor
}

// roundTrip sends a request, and returns the response with its body unread.
func (p *pool) roundTrip(ctx context.Context, limit *attemptLimit, r Request, token string) (resp *http.Response, err error) {
	l := p.laneFor(r, token)
	if l == nil {
		return p.sendAlone(ctx, limit, r, token)
	}
	began := time.Now()
	x := l.join(ctx, limit, r)
	defer func() { l.leave(began, err == nil) }()
	if x != nil {
		resp, err = l.await(ctx, limit, x)
		if resp != nil || err != nil {
			return resp, err
		}
	}
	return p.sendAlone(ctx, limit, r, token)
}

// laneFor returns nil for a request that always goes alone. A node would hand back those with wait or return.
func (p *pool) laneFor(r Request, token string) *lane {
	if !p.owner.coalesces || !r.isTyped || !isForOneKey(r.Path) || r.mayBeSlow() || r.Query.Has("return") {
		return nil
	}
	keyspace, _, _ := strings.Cut(strings.TrimPrefix(r.Path, "/v1/kv/"), "/")
	key := laneKey{keyspace, token, isRead(r.Method)}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.mu.lanes[key]
	if l == nil {
		if p.mu.lanes == nil || len(p.mu.lanes) >= maxLanes {
			p.mu.lanes = make(map[laneKey]*lane)
		}
		l = &lane{pool: p, key: key}
		p.mu.lanes[key] = l
	}
	return l
}

// sizeOfCall returns at least the bytes of r in a coalesced request.
func (p *pool) sizeOfCall(r Request) int {
	size := callOverheadBytes + len(p.host) + len(r.target()) + len(r.Body)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value) + len(": \r\n")
		}
	}
	return size
}

// endsBefore reports whether an attempt has a deadline before t.
func endsBefore(ctx context.Context, limit *attemptLimit, t time.Time) bool {
	deadline, hasDeadline := ctx.Deadline()
	return (hasDeadline && deadline.Before(t)) || (!limit.deadline.IsZero() && limit.deadline.Before(t))
}

// join counts a call until leave, and adds it to the next request. It returns nil if the call goes alone.
func (l *lane) join(ctx context.Context, limit *attemptLimit, r Request) *laneCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.calls++
	if l.mu.calls < minCoalescedCalls && !l.pool.owner.isBusy() {
		return nil
	}
	now := time.Now()
	if !l.isOpenLocked(now) {
		return nil
	}
	size := l.pool.sizeOfCall(r)
	wouldOutlast := !isRead(r.Method) && endsBefore(ctx, limit, now.Add(maxCoalesceWait+startWindow))
	if size > maxCallBytes || wouldOutlast || limit.err(ctx) != nil {
		return nil
	}
	q := l.mu.next
	if q != nil && (len(q.calls) == schema.MaxCalls || q.size+size > maxDirectBodyBytes) {
		q.hasten()
		q = nil
	}
	if q == nil {
		q = &coalescedRequest{lane: l}
		q.due = time.AfterFunc(l.waitLocked(), q.run)
		l.mu.next = q
	}
	x := &laneCall{request: r, size: size, shared: q, done: make(chan struct{})}
	q.calls, q.size = append(q.calls, x), q.size+size
	if len(q.calls) == enoughCalls {
		q.hasten()
	}
	return x
}

// waitLocked returns how long a new request waits for further calls, unless the earlier ones get their responses first.
// That is no longer than calls now queue at the node. Between distant nodes, or with idle cores, they hardly do, and
// a wait would only add to their latency.
func (l *lane) waitLocked() time.Duration {
	if l.mu.unanswered == 0 {
		return 0
	}
	return min(l.mu.latest-l.mu.quickest, maxCoalesceWait)
}

func (l *lane) leave(began time.Time, isAnswered bool) {
	isQuick := isAnswered && time.Since(began) < maxRoundTrip
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.calls--
	if isQuick {
		l.mu.nearAt = began
	}
}

func (l *lane) isNear() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.mu.nearAt) < nearFor
}

// await returns the outcome of a call.
func (l *lane) await(ctx context.Context, limit *attemptLimit, x *laneCall) (*http.Response, error) {
	l.pool.owner.coalescedCalls.Add(1)
	defer l.pool.owner.coalescedCalls.Add(-1)
	ctx, cancel := limit.newContext(ctx)
	defer cancel()
	var err error
	select {
	case <-x.done:
		err = x.err
	case <-ctx.Done():
		if err = l.giveUp(x, context.Cause(ctx)); err == nil {
			err = x.err
		}
	}
	if err != nil {
		return nil, requestError(l.pool.endpoint, x.request, err)
	}
	return x.resp, nil
}

// giveUp ends the wait of a caller, and returns its error. It returns nil if the call gets its outcome first.
func (l *lane) giveUp(x *laneCall, cause error) error {
	q := x.shared
	l.mu.Lock()
	startBy := q.startBy
	if startBy.IsZero() {
		q.calls = slices.DeleteFunc(q.calls, func(other *laneCall) bool { return other == x })
		l.mu.Unlock()
		return fmt.Errorf("%w: %w", errNotSent, cause)
	}
	l.mu.Unlock()
	if !isRead(x.request.Method) { // see reset.go
		select {
		case <-x.done:
		case <-time.After(time.Until(startBy)):
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if x.isSettled {
		return nil
	}
	q.hasBeenLeft = true
	q.endWaitLocked(x)
	return cause
}

// isOpenLocked reports whether the lane coalesces. If not, it starts a check when that is due.
func (l *lane) isOpenLocked(now time.Time) bool {
	if !l.mu.openSince.IsZero() && l.mu.clocks.isStale(now) {
		l.mu.openSince = time.Time{}
	}
	if l.mu.openSince.IsZero() && !l.mu.isChecking && !now.Before(l.mu.checkAt) {
		l.mu.isChecking = true
		go l.check()
	}
	return !l.mu.openSince.IsZero()
}

// check sends a request without calls. The node answers at once, but ends its response only after a long pause. A first
// byte before that end shows that the node knows such requests, and that no proxy would hold back the responses of quick
// calls for a slow one. The node must also be near enough for startWindow.
func (l *lane) check() {
	body, sent, err := l.sendEmpty()
	if err == nil {
		defer body.Close()
		_, err = io.ReadFull(body, make([]byte, 1))
	}
	took := time.Since(sent)
	l.endCheck(err == nil && took < schema.EmptyCallsPause && (took < maxRoundTrip || l.isNear()))
	if err == nil {
		_, _ = io.CopyN(io.Discard, body, 1) // after the end of the body, the connection can be used again
	}
}

func (l *lane) endCheck(hasPassed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.isChecking = false
	if hasPassed {
		l.mu.openSince, l.mu.latest, l.mu.quickest = time.Now(), 0, 0
	} else {
		l.pauseLocked()
	}
}

// close sends further calls alone, until a check has passed.
func (l *lane) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.openSince.IsZero() {
		return
	}
	if time.Since(l.mu.openSince) >= settledAfter {
		l.mu.pause = 0
	}
	l.mu.openSince = time.Time{}
	l.pauseLocked()
}

func (l *lane) pauseLocked() {
	l.mu.pause = min(max(2*l.mu.pause, minLanePause), maxLanePause)
	l.mu.checkAt = time.Now().Add(l.mu.pause)
}

// responded records that the response to a request has begun after took, or with 0 that there will be none.
func (l *lane) responded(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if took > 0 {
		l.mu.latest, l.mu.quickest = took, min(cmp.Or(l.mu.quickest, took), took)
	}
	l.mu.unanswered--
	if l.mu.unanswered == 0 && l.mu.next != nil {
		l.mu.next.hasten()
	}
}

// hasten ends the wait for further calls.
func (q *coalescedRequest) hasten() {
	if q.due.Stop() {
		q.due.Reset(0)
	}
}
