package peer

// When packets are lost, TCP doubles the pause before each retransmission. After an outage of 1.5 s, a connection
// would thus stay silent for another 1.5 s, and so would each request that is written to it. A new connection works
// at once. So if a node does not answer a ping, both connections to it are suspended:
//
//   - A suspended connection takes no new requests. They wait until it answers, is replaced, or is closed.
//   - Meanwhile its link dials. The new connection replaces the old one only if that is still suspended.
//   - The old one stays open for its pending requests. So a peer that was only paused or busy fails none of them.
//
// Only the connection for small messages is tested. On the other one, a ping can wait behind megabytes.

import (
	"context"
	"time"

	"dynamo/node/model/wire"
)

// pingDelay is how long a nearby node may leave a request unanswered before it is pinged. The ping gets twice as
// long, which is TCP's shortest pause.
const pingDelay = 100 * time.Millisecond

// suspension is closed when a connection is no longer suspended.
type suspension chan struct{}

// suspend holds new requests back. The reply to its ping ends that.
func (c *clientConn) suspend() {
	s := make(suspension)
	if c.suspension.CompareAndSwap(nil, &s) {
		c.ping()
	}
}

// release lets the requests go on that wait for the end of a suspension.
func (c *clientConn) release() {
	if !c.isSuspended() {
		return // the usual case, without a write to shared memory
	}
	if s := c.suspension.Swap(nil); s != nil {
		close(*s)
	}
}

func (c *clientConn) isSuspended() bool { return c.suspension.Load() != nil }

// awaitRelease returns when the connection is not suspended, or is closed.
func (c *clientConn) awaitRelease(ctx context.Context) error {
	s := c.suspension.Load()
	if s == nil {
		return nil
	}
	select {
	case <-*s:
	case <-c.done:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// countSent counts a queued request. The silence of a poll means nothing, because it waits for changes.
func (c *clientConn) countSent(kind wire.Kind) {
	c.sent.Add(1)
	if kind != wire.KindPoll {
		c.asked.Notify()
	}
}

// ping queues a ping, unless the queue is full.
func (c *clientConn) ping() {
	b := c.t.buffers.get()
	*b = appendRequest(*b, pingID, c.t.opts.SilenceTimeout, &wire.Ping{})
	select {
	case c.out <- b:
		c.sent.Add(1)
	default:
		c.t.buffers.put(b)
	}
	c.asked.Notify()
}

func (c *clientConn) awaitsReplies() bool { return c.sent.Load() > c.received.Load() }

// pause sleeps for d, and reports whether the connection is still open.
func (c *clientConn) pause(d time.Duration) bool {
	select {
	case <-c.done:
		return false
	case <-time.After(d):
		return true
	}
}

// isUnresponsiveAfter waits for d, and reports whether replies are outstanding and nothing has arrived.
func (c *clientConn) isUnresponsiveAfter(d time.Duration) bool {
	before := c.nc.progress.Load()
	return c.pause(d) && c.nc.progress.Load() == before && c.awaitsReplies()
}

// watch runs until c is closed. It sleeps while no requests are sent.
func (l *link) watch(c *clientConn) {
	for {
		select {
		case <-c.asked:
		case <-c.done:
			return
		}
		if !c.isSuspended() {
			l.checkSilence(c)
		}
		for c.isSuspended() && l.redial(c) {
			c.pause(l.t.opts.MinBackoff)
		}
		if l.current() != c {
			c.release()
			c.closeWhenIdle()
		}
	}
}

// checkSilence suspends both connections to the node if a request on c gets no reply, and neither does a ping.
func (l *link) checkSilence(c *clientConn) {
	delay := pingDelay + l.t.opts.RoundTrip(l.node)
	if l.bulk {
		// Its progress includes the bytes that only fill the socket's buffer.
		if c.pause(delay) && c.awaitsReplies() {
			if small := l.other(); small != nil {
				small.ping()
			}
		}
		return
	}
	if !c.isUnresponsiveAfter(delay) {
		return
	}
	c.ping()
	if !c.isUnresponsiveAfter(2 * delay) {
		return
	}
	c.suspend()
	if bulk := l.other(); bulk != nil {
		bulk.suspend()
	}
}

// other returns the open connection of the node's other link, or nil.
func (l *link) other() *clientConn {
	if other := l.t.link(linkKey{l.node, !l.bulk}); other != nil {
		return other.current()
	}
	return nil
}

// redial starts to dial a replacement for c, unless a dial is in progress. It reports false if c is closed or
// replaced.
func (l *link) redial(c *clientConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.conn == c && c.alive() && l.startDialLocked() != nil
}

// closeWhenIdle closes a connection that is out of use, after its last request.
func (c *clientConn) closeWhenIdle() {
	for c.pause(rekeyInterval) {
		if c.pendingBytes.Load() == 0 {
			c.close(errReplaced)
		}
	}
}
