package peer

import (
	"bytes"
	"sync/atomic"
	"time"

	"dynamo/node/wire"
)

// Awaiter hears how a call that was started ended. It is called once, by the goroutine that reads the connection, so it
// must not wait for anything.
type Awaiter interface {
	Answered(node string, m wire.Message, err error)
}

// Ticket is a call under way.
type Ticket struct {
	c  *clientConn
	id uint64
}

// Forget takes the call back: its Awaiter will not be called, unless it reports false and was, or is about to be.
func (t Ticket) Forget() bool { return t.c != nil && t.c.take(t.id) != nil }

// Start sends m if there is a connection that takes it at once, and reports whether it did. Nobody watches the time: the
// caller forgets the call when it has waited for long enough.
func (t *TCP) Start(node string, m wire.Message, timeout time.Duration, a Awaiter) (Ticket, bool) {
	if node == t.self {
		return Ticket{}, false
	}
	l := t.link(linkKey{node, bulk(m)})
	if l == nil {
		return Ticket{}, false
	}
	l.mu.Lock()
	c := l.mu.conn
	l.mu.Unlock()
	if c == nil || !c.alive() {
		return Ticket{}, false
	}
	id, ok := c.start(m, timeout, a)
	if ok {
		t.counters.calls.Add(1)
	}
	return Ticket{c, id}, ok
}

func (c *clientConn) start(m wire.Message, timeout time.Duration, a Awaiter) (uint64, bool) {
	b := c.t.buffers.get()
	*b = appendRequest(*b, 0, max(timeout, 1), m) // a started call always has a deadline
	size := int64(len(*b))
	w := &waiter{awaiter: a, request: m.Kind(), size: size}
	if size-lengthBytes > int64(c.t.o.MaxFrameBytes) || c.owedBytes.Load()+size > c.t.o.MaxInflightBytes {
		c.t.buffers.put(b)
		return 0, false
	}
	id, err := c.register(w)
	if err != nil {
		c.t.buffers.put(b)
		return 0, false
	}
	c.owedBytes.Add(size)
	setFrameID(*b, id)
	select {
	case c.out <- b:
		c.sent.Add(1)
		return id, true
	default:
		c.t.buffers.put(b)
		// If the entry is gone, the connection broke meanwhile, and a hears of it: the call counts as started.
		return id, c.take(id) == nil
	}
}

// finish tells a waiter how its call ended: f.kind 0 is a broken connection.
func (w *waiter) finish(c *clientConn, f frame) {
	if w.awaiter == nil {
		w.outcome <- f
		return
	}
	if f.kind == 0 {
		w.awaiter.Answered(c.node, nil, &UnreachableError{Node: c.node, MaybeSent: true, Cause: c.cause})
		return
	}
	reply, err := c.decode(f)
	if err == nil {
		reply, err = answerTo(c.node, w.request, reply)
	}
	if err != nil {
		c.t.counters.failures.Add(1)
	}
	w.awaiter.Answered(c.node, reply, err)
}

// Quick is a Handler that can answer some messages without waiting for anything.
type Quick interface {
	// HandleQuick appends the payload of the answer to dst, or reports false: then the message goes the usual way. It is
	// called by the goroutine that reads the connection.
	HandleQuick(from string, kind wire.Kind, payload, dst []byte) (reply wire.Kind, out []byte, ok bool)
	// HandleThen begins what a message asks for, and answers when it is done, from any goroutine; or it reports false and has
	// done nothing. It may wait, as for a disk that is slow, but answer must not. The payload is its own.
	HandleThen(from string, kind wire.Kind, payload []byte, answer func(wire.Message, error)) bool
}

// quickly answers as the reader of a TCP connection does, if the handler can, and reports whether it will. What the handler keeps
// of a message that is not its own is gone when it has returned.
func (x *exchange) quickly(to *Endpoint) bool {
	h, ok := to.dispatcher.handler.(Quick)
	if !ok {
		return false
	}
	lent := bytes.Clone(x.payload)
	defer clear(lent)
	if kind, reply, ok := to.dispatcher.quick(h, x.from.id, x.kind, lent, nil); ok {
		defer to.leave(x)
		to.counters.requests.Add(1)
		x.carry(to, kind, reply)
		return true
	}
	var told atomic.Bool
	if !to.dispatcher.then(h, x.from.id, x.kind, lent, func(m wire.Message, err error) {
		if told.Swap(true) {
			return
		}
		if err != nil {
			m = failureOf(err)
		}
		if !to.group.start(func() {
			defer to.leave(x)
			x.answer(to, m)
		}) {
			to.leave(x) // Close has told the caller
		}
	}) {
		return false
	}
	to.counters.requests.Add(1)
	return true
}
