package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Faults configures the behaviour of a link in a Network.
type Faults struct {
	// Each message is delayed by a duration in [MinDelay, MaxDelay).
	MinDelay, MaxDelay time.Duration
	// Loss is the probability that a message, request or reply, never arrives: the call then hangs until
	// its context ends.
	Loss float64
	// Duplicate is the probability that a request arrives twice. Both are answered; the first answer
	// counts.
	Duplicate float64
	// Late is the probability that a message takes LateBy longer, so that later ones overtake it.
	Late   float64
	LateBy time.Duration
}

// NetworkOptions configures a Network. Defaults for zero fields are in brackets.
type NetworkOptions struct {
	// Rand is read once for the seed [a fixed seed].
	Rand io.Reader
	// Faults applies to links without a SetLink override [only a delay of 50 µs to 1 ms].
	Faults Faults
	// Way returns the one-way latency between two nodes, which is added to the delay of Faults [0].
	Way func(from, to string) time.Duration
	// UnreachableAfter is how long a call over a cut link takes to fail [500 ms]. SilenceTimeout
	// applies instead if the link drops a request in flight or its reply [6 s].
	UnreachableAfter, SilenceTimeout time.Duration
	// MaxInflight bounds the requests from one node to another, like Options.MaxInflight [1024].
	MaxInflight int
	// MaxRequestTime bounds requests that came without a deadline [60 s].
	MaxRequestTime time.Duration
	Logger         *slog.Logger
	// Now is the clock that contexts and timers run on, not a skewed one [time.Now].
	Now func() time.Time
	// OnMessage, if set, is called for each delivered message. If m is a reply, request is its
	// request; otherwise it is nil. OnMessage is called concurrently and must not block.
	OnMessage func(from, to string, m, request wire.Message)
}

// Network connects transports in one process, with the semantics of [TCP] and injectable faults.
// Messages are encoded, but there is no real I/O, so it works in a testing/synctest bubble.
//
// A message's delay and faults depend only on the seed, link, time and payload, not on goroutine
// scheduling, and no two deliveries share a nanosecond. Runs under virtual time are therefore
// deterministic. A Network is safe for concurrent use.
type Network struct {
	opts NetworkOptions
	seed uint64
	mu   struct {
		sync.Mutex
		endpoints map[string]*Endpoint
		faults    Faults
		links     map[[2]string]Faults
		cuts      map[[2]string]bool
		// sessions holds the open connections. Each lasts from the handshake until the link is cut or
		// an endpoint is closed.
		sessions map[[2]*Endpoint]session
		// taken holds the times of scheduled deliveries, in Unix nanoseconds.
		taken map[int64]struct{}
		// held has a channel for each held node, which Release closes.
		held map[string]chan struct{}
	}
}

// NewNetwork returns a network without nodes.
func NewNetwork(o NetworkOptions) *Network {
	setDefault(&o.UnreachableAfter, 500*time.Millisecond)
	setDefault(&o.SilenceTimeout, 6*time.Second)
	setDefault(&o.MaxInflight, 1024)
	setDefault(&o.MaxRequestTime, time.Minute)
	setDefault(&o.Logger, slog.New(slog.DiscardHandler))
	setDefault(&o.Faults, Faults{MinDelay: 50 * time.Microsecond, MaxDelay: time.Millisecond})
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Way == nil {
		o.Way = func(string, string) time.Duration { return 0 }
	}
	n := &Network{opts: o, seed: 1}
	var b [8]byte
	if o.Rand != nil {
		if _, err := io.ReadFull(o.Rand, b[:]); err == nil {
			n.seed = binary.LittleEndian.Uint64(b[:])
		}
	}
	n.mu.faults = o.Faults
	n.mu.endpoints = map[string]*Endpoint{}
	n.mu.links = map[[2]string]Faults{}
	n.mu.cuts = map[[2]string]bool{}
	n.mu.sessions = map[[2]*Endpoint]session{}
	n.mu.taken = map[int64]struct{}{}
	n.mu.held = map[string]chan struct{}{}
	return n
}

// SetFaults sets the faults of all links without a SetLink override.
func (n *Network) SetFaults(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.faults = f
}

// SetLink overrides the faults of one direction of a link.
func (n *Network) SetLink(from, to string, f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.links[[2]string{from, to}] = f
}

// Cut drops all messages between a and b, including those in flight.
func (n *Network) Cut(a, b string) {
	n.CutOneWay(a, b)
	n.CutOneWay(b, a)
}

// CutOneWay drops all messages from one node to another. Requests in the opposite direction still
// arrive, but their replies do not.
func (n *Network) CutOneWay(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.cuts[[2]string{from, to}] = true
	for s := range n.mu.sessions {
		ends := [2]string{s[0].id, s[1].id}
		if ends == [2]string{from, to} || ends == [2]string{to, from} {
			delete(n.mu.sessions, s)
		}
	}
}

// CutGroups cuts every node of one group from every node of another. Nodes in no group keep their
// links.
func (n *Network) CutGroups(groups [][]string) {
	for i, g := range groups {
		for _, h := range groups[i+1:] {
			for _, a := range g {
				for _, b := range h {
					n.Cut(a, b)
				}
			}
		}
	}
}

// Heal undoes all cuts.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.mu.cuts)
}

// path reports whether a link is cut, and returns the endpoint at its destination, if any.
func (n *Network) path(from, to string) (cut bool, e *Endpoint) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.cuts[[2]string{from, to}], n.mu.endpoints[to]
}

// deliveryPlan is the timing and the faults of one message.
type deliveryPlan struct {
	first, second    slot
	lost, duplicated bool
}

// slot is a time reserved for one delivery until it is released.
type slot struct {
	after time.Duration
	at    int64
}

// planDelivery chooses a message's delay and faults. purpose is mixed into the random seed, so that a
// request and a reply with the same payload get independent plans.
func (n *Network) planDelivery(from, to, purpose string, payload []byte) deliveryPlan {
	now := n.opts.Now().UnixNano()
	h := fnv.New64a()
	var head []byte
	for _, s := range [...]string{from, to, purpose} {
		head = append(append(head, s...), 0)
	}
	h.Write(head)
	h.Write(payload)
	r := rand.New(rand.NewPCG(n.seed^uint64(now), h.Sum64()))
	n.mu.Lock()
	defer n.mu.Unlock()
	f, ok := n.mu.links[[2]string{from, to}]
	if !ok {
		f = n.mu.faults
	}
	span := max(int64(f.MaxDelay-f.MinDelay), 1)
	out, minDelay := deliveryPlan{}, int64(f.MinDelay+n.opts.Way(from, to))
	reserve := func() slot {
		at := now + minDelay + r.Int64N(span)
		for {
			if _, taken := n.mu.taken[at]; !taken {
				break
			}
			at++
		}
		n.mu.taken[at] = struct{}{}
		return slot{time.Duration(at - now), at}
	}
	out.first = reserve()
	out.lost = r.Float64() < f.Loss
	out.duplicated = r.Float64() < f.Duplicate
	if out.duplicated {
		out.second = reserve()
	}
	if f.Late > 0 && r.Float64() < f.Late {
		out.first.after += f.LateBy
	}
	return out
}

func (n *Network) release(s slot) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.mu.taken, s.at)
}

// Endpoint is a node's transport on a memory network.
type Endpoint struct {
	n *Network
	// id is the host by which the network knows the endpoint, and node its name among its peers.
	id, node   string
	address    func(node string) (string, bool)
	greet      GreetFunc
	hello      func() Hello
	admit      func(Hello) error
	group      concurrent.Group
	counters   counters
	dispatcher dispatcher
	stop       context.CancelFunc
	// serving holds the calls being handled, and inflight counts them by caller.
	mu struct {
		sync.Mutex
		serving  map[*memoryCall]int
		inflight map[string]*slots
		// dialled is the endpoint at which each node was last reached.
		dialled map[string]*Endpoint
	}
}

// Attach adds a node under the name in its hello. An existing endpoint with that name becomes
// unreachable but can still make calls, like a stale clone. A nil admit accepts all nodes. The
// caller must close the Endpoint.
func (n *Network) Attach(hello func() Hello, h Handler, admit func(Hello) error) *Endpoint {
	return n.Listen(Options{
		Addr: hello().Node, Hello: hello, Handler: h, Admit: admit,
		Address: func(node string) (string, bool) { return node, true },
	})
}

// Listen adds a node at the host of o.Addr. Faults and cuts apply to hosts. Of the other options,
// it uses Hello, Address, Handler, Admit and Greet. The caller closes the Endpoint.
func (n *Network) Listen(o Options) *Endpoint {
	if o.Admit == nil {
		o.Admit = func(Hello) error { return nil }
	}
	e := &Endpoint{n: n, id: hostOf(o.Addr), node: o.Hello().Node, address: o.Address, greet: o.Greet, hello: o.Hello, admit: o.Admit}
	e.mu.dialled = map[string]*Endpoint{}
	ctx, stop := context.WithCancel(context.Background())
	e.stop = stop
	e.dispatcher = dispatcher{
		handler: o.Handler, logger: n.opts.Logger, counters: &e.counters, group: &e.group,
		ctx: ctx, maxTimeout: n.opts.MaxRequestTime, maxLocal: n.opts.MaxInflight,
	}
	e.mu.serving = map[*memoryCall]int{}
	e.mu.inflight = map[string]*slots{}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.endpoints[e.id] = e
	return e
}

// Stats returns a snapshot of the counters. There are no dials and no connections.
func (e *Endpoint) Stats() Stats { return e.counters.stats() }

// Close answers the forwarded writes in progress, for at most two seconds. It then disconnects the
// node, cancels its running handlers and waits for them. Calls to and from it fail with
// ErrUnreachable. Close is idempotent.
func (e *Endpoint) Close() error {
	e.drain()
	e.disconnect()
	e.group.Wait()
	return nil
}

// disconnect is like Close but neither answers nor waits.
func (e *Endpoint) disconnect() {
	e.group.Close()
	n := e.n
	n.mu.Lock()
	if n.mu.endpoints[e.id] == e {
		delete(n.mu.endpoints, e.id)
	}
	for s := range n.mu.sessions {
		if s[0] == e || s[1] == e {
			delete(n.mu.sessions, s)
		}
	}
	n.mu.Unlock()
	e.stop()
	e.mu.Lock()
	clear(e.mu.dialled)
	for x := range e.mu.serving {
		x.finish(outcome{status: broken})
	}
	e.mu.Unlock()
}

// memoryCall is a call in flight on a Network.
type memoryCall struct {
	from    *Endpoint
	node    string
	host    string
	kind    wire.Kind
	payload []byte
	timeout time.Duration
	// outcomes is large enough for all outcomes of a request and its duplicate.
	outcomes chan outcome
	// isDuplicated means that the request is delivered twice, so one failed delivery does not show that none arrives.
	isDuplicated bool
}

type outcome struct {
	status  int
	kind    wire.Kind
	payload []byte
	refused error
}

// How a call ends.
const (
	answered   = iota
	refused    // the handshake failed
	noListener // no endpoint at the address
	broken     // the other side closed after the request had arrived
	cutBefore  // the link was cut before the request was sent
	cutAfter   // a cut link dropped the request or its reply
)

func (x *memoryCall) finish(o outcome) {
	select {
	case x.outcomes <- o:
	default:
		// The buffer is full. Drop o: the earlier outcomes already determine the call's result.
	}
}

// Call implements Transport. Over a cut link it fails with ErrUnreachable after UnreachableAfter, or
// after SilenceTimeout if the request was sent. If a message is lost, it blocks until ctx is done.
func (e *Endpoint) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	e.counters.calls.Add(1)
	reply, err := e.call(ctx, node, m)
	if err != nil {
		e.counters.failures.Add(1)
	}
	return reply, err
}

func (e *Endpoint) call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if node == e.node {
		return e.dispatcher.loopback(ctx, node, m)
	}
	timeout, ok := remaining(ctx)
	if !ok {
		return nil, context.DeadlineExceeded
	}
	x := &memoryCall{
		from: e, node: node, host: e.route(node), kind: m.Kind(), payload: m.AppendTo(nil),
		timeout: time.Duration(timeoutMillis(timeout)) * time.Millisecond, outcomes: make(chan outcome, 8),
	}
	e.counters.bytesOut.Add(uint64(lengthBytes + requestHeadBytes + len(x.payload)))
	if !x.send() {
		return nil, &UnreachableError{Node: node, Cause: ErrClosed}
	}
	return x.wait(ctx, m)
}

// send schedules the delivery of the request, and possibly of a duplicate.
func (x *memoryCall) send() bool {
	n, from := x.from.n, x.from.id
	if cut, _ := n.path(from, x.host); cut {
		x.finish(outcome{status: cutBefore})
		return true
	}
	f := n.planDelivery(from, x.host, "request", x.payload)
	x.isDuplicated = f.duplicated
	deliver := func(s slot) func() {
		return func() {
			defer n.release(s)
			if x.from.awaitDelivery(s, x.host) && !f.lost {
				x.arrive()
			}
		}
	}
	if f.duplicated && !x.from.group.Go(deliver(f.second)) {
		return false
	}
	return x.from.group.Go(deliver(f.first))
}

// sleep waits for d. It returns false if e is closed.
func (e *Endpoint) sleep(d time.Duration) bool {
	jobs.Pause(e.dispatcher.ctx, d)
	return e.dispatcher.ctx.Err() == nil
}

// arrive delivers the request to the endpoint that is now at the destination.
func (x *memoryCall) arrive() {
	n, from := x.from.n, x.from
	cut, to := n.path(from.id, x.host)
	if cut {
		x.finish(outcome{status: cutAfter})
		return
	}
	if to == nil {
		x.finish(outcome{status: noListener})
		return
	}
	if r := n.connect(from, to, x.node); r != nil {
		x.finish(outcome{status: refused, refused: r})
		return
	}
	to.counters.bytesIn.Add(uint64(lengthBytes + requestHeadBytes + len(x.payload)))
	if n.opts.OnMessage != nil {
		n.notify(from.id, to.id, x, nil)
	}
	admitted := to.enter(x)
	if !to.group.Go(func() {
		if admitted && x.serveInline(to) {
			return
		}
		defer to.leave(x)
		reply := wire.Message(overloaded())
		switch {
		case !admitted:
			to.counters.overloaded.Add(1)
		case !isForwardedWrite(x.kind):
			reply = to.dispatcher.decodeAndRun(from.node, x.timeout, x.kind, x.payload)
		case to.dispatcher.writes.Add():
			defer to.dispatcher.writes.Done()
			reply = to.dispatcher.decodeAndRun(from.node, x.timeout, x.kind, x.payload)
		default:
			reply = stopping()
		}
		x.answer(to, reply)
	}) {
		to.leave(x)
		x.finish(outcome{status: noListener})
	}
}

func (e *Endpoint) enter(x *memoryCall) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.serving[x]++
	if e.mu.inflight[x.from.id] == nil {
		e.mu.inflight[x.from.id] = &slots{}
	}
	return e.mu.inflight[x.from.id].take(x.kind, e.n.opts.MaxInflight)
}

func (e *Endpoint) leave(x *memoryCall) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.serving[x]--
	if e.mu.serving[x] == 0 {
		delete(e.mu.serving, x)
	}
	e.mu.inflight[x.from.id].release(x.kind)
}

func (x *memoryCall) answer(to *Endpoint, reply wire.Message) {
	x.deliverReply(to, reply.Kind(), reply.AppendTo(nil))
}

// deliverReply sends an encoded reply to the caller.
func (x *memoryCall) deliverReply(to *Endpoint, kind wire.Kind, payload []byte) {
	n := to.n
	size := uint64(lengthBytes + replyHeadBytes + len(payload))
	to.counters.bytesOut.Add(size)
	f := n.planDelivery(to.id, x.from.id, "reply", payload)
	n.release(f.second)
	defer n.release(f.first)
	if !to.awaitDelivery(f.first, x.from.id) {
		return // Close has already failed the call
	}
	if cut, _ := n.path(to.id, x.from.id); cut {
		x.finish(outcome{status: cutAfter})
	} else if !f.lost {
		x.from.counters.bytesIn.Add(size)
		if n.opts.OnMessage != nil {
			n.notify(to.id, x.from.id, x, &outcome{kind: kind, payload: payload})
		}
		x.finish(outcome{status: answered, kind: kind, payload: payload})
	}
}

// notify passes a request, or its reply, to OnMessage. It skips malformed messages.
func (n *Network) notify(from, to string, x *memoryCall, reply *outcome) {
	m, err := wire.Decode(x.kind, x.payload)
	var request wire.Message
	if err == nil && reply != nil {
		request = m
		m, err = wire.Decode(reply.kind, reply.payload)
	}
	if err == nil {
		n.opts.OnMessage(from, to, m, request)
	}
}

// wait returns the result of the call. Failures are reported after a delay, during which the reply
// to a duplicate can still succeed.
func (x *memoryCall) wait(ctx context.Context, m wire.Message) (wire.Message, error) {
	var failure error
	var late <-chan time.Time
	for {
		select {
		case o := <-x.outcomes:
			if o.status == answered {
				reply, err := wire.Decode(o.kind, o.payload)
				if err != nil {
					return nil, &problem.Error{Code: problem.Internal, Detail: err.Error(), MaybeStored: true}
				}
				return callResult(x.node, m, reply)
			}
			if failure == nil {
				var after time.Duration
				after, failure = x.failure(o)
				late = time.After(after)
			}
		case <-late:
			return nil, failure
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-x.from.dispatcher.ctx.Done():
			return nil, &UnreachableError{Node: x.node, MaybeSent: true, Cause: ErrClosed}
		}
	}
}

var (
	errNoListener = errors.New("no listener at the address")
	errCut        = errors.New("the network is cut")
)

// failure returns the error for an outcome, and the delay before the caller sees it.
func (x *memoryCall) failure(o outcome) (time.Duration, error) {
	n := x.from.n
	f := n.planDelivery(x.host, x.from.id, "failure", x.payload)
	// Release the slots now. Two failures in the same nanosecond are rare enough.
	n.release(f.first)
	n.release(f.second)
	after := f.first.after
	e := &UnreachableError{Node: x.node, MaybeSent: x.isDuplicated}
	switch o.status {
	case refused:
		return after, o.refused
	case noListener:
		e.Cause = errNoListener
	case broken:
		e.Cause, e.MaybeSent = errHungUp, true
	case cutBefore:
		e.Cause = errCut
		after += n.opts.UnreachableAfter
	case cutAfter:
		e.Cause, e.MaybeSent = errCut, true
		after += n.opts.SilenceTimeout
	}
	return after, e
}

// handshake simulates the TCP handshake, assuming that all nodes have the same secret.
func (n *Network) handshake(from, to *Endpoint) *Refused {
	r, byPeer := n.refusalBetween(from, to)
	if r == nil {
		return nil
	}
	from.counters.refused.Add(1)
	to.counters.refused.Add(1)
	n.opts.Logger.Debug("refused peer", "from", from.id, "to", to.id, "by_acceptor", byPeer, "reason", r.local)
	if byPeer {
		return &Refused{Node: to.node, Reason: r.remote, Outsider: r.notMember, ByPeer: true}
	}
	return &Refused{Node: to.node, Reason: r.local}
}

func (n *Network) refusalBetween(from, to *Endpoint) (r *refusal, byAcceptor bool) {
	dialler, err := decodeHello(appendHello(nil, from.hello()))
	if err != nil {
		return notAdmitted(err), true
	}
	acceptor, err := decodeHello(appendHello(nil, to.hello()))
	if err != nil {
		return notAdmitted(err), true
	}
	if r := mismatch(acceptor, dialler); r != nil {
		return r, true
	}
	if err := from.admit(acceptor); err != nil {
		return notAdmitted(err), false
	}
	if err := to.admit(dialler); err != nil {
		return notAdmitted(err), true
	}
	return nil, false
}
