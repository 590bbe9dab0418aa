package door

// The user of a connection is unknown until its first request. So a full Door still accepts up to MaxRefusing
// connections, into its reserve, and Admit decides when their requests arrive:
//
//   - A user who holds fewer connections than another takes a place from that one. The connection that loses it
//     is closed if it is idle. Otherwise it moves to the reserve, and ends after its response.
//   - A probe or an administrator without a place is served from the reserve, for one request.
//   - Any other request is refused.

import (
	"net"
	"slices"
	"time"

	"dynamo/internal/fair"
)

const (
	// leakedAfter is the idle time after which a connection is the first to give way to another user.
	leakedAfter = 2 * time.Second
	// A connection in a full reserve is closed for a new one after requestGrace if one of its requests is being
	// served, and otherwise after silenceGrace.
	requestGrace = 5 * time.Second
	silenceGrace = 250 * time.Millisecond
)

// Admit counts the connection toward the user of its current request, and reports whether that request may run.
// The zero User stands for a probe, which takes no place from anyone because it needs no token.
func Admit(nc net.Conn, u fair.User) bool {
	c, ok := nc.(*conn)
	if !ok {
		return true
	}
	c.serving.Store(true)
	isUnchanged := c.user == u && !c.inReserve.Load()
	if isUnchanged || u.Kind == fair.Anonymous {
		return true
	}
	d := c.door
	evicted, ok := d.place(c, u)
	if len(evicted) > 0 && d.opts.OnEvicted != nil {
		d.opts.OnEvicted(evicted[0].User, evicted[0].Held)
	}
	if ok || u.Kind == fair.Admin {
		return true
	}
	c.serving.Store(false)
	d.opts.OnRefused()
	return false
}

// InReserve reports whether the connection is beyond the limit. Its response should have "Connection: close".
func InReserve(nc net.Conn) bool {
	c, ok := nc.(*conn)
	return ok && c.inReserve.Load()
}

// place gives c a place on behalf of u, and reports whether there was one. It evicts one connection at most.
func (d *Door) place(c *conn, u fair.User) (evicted []fair.Eviction[*conn], ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, isOpen := d.mu.conns[c]; !isOpen {
		return nil, false
	}
	evicted, ok = d.places.Add(u, c)
	if !ok {
		return nil, false
	}
	c.user = u
	d.leaveReserveLocked(c)
	switch {
	case len(evicted) == 0:
	case evicted[0].Item.idleTime() >= leakedAfter:
		d.closeLocked(evicted[0].Item)
	default:
		d.enterReserveLocked(evicted[0].Item)
	}
	return evicted, true
}

// idleTime returns for how long the connection has had no request. It is negative for a stream, which would not
// end by itself if it lost its place.
func (c *conn) idleTime() time.Duration {
	switch {
	case c.isStream():
		return -1
	case c.active.Load():
		return 0
	}
	return max(c.age()-time.Duration(c.lastUsedAge.Load()), 0)
}

func (c *conn) age() time.Duration { return c.door.opts.Now().Sub(c.opened) }

func (c *conn) isStream() bool { return c.onClose.Load() != nil }

func (d *Door) enterReserveLocked(c *conn) {
	c.inReserve.Store(true)
	c.reservedAt = d.opts.Now()
	d.mu.reserve = append(d.mu.reserve, c)
}

func (d *Door) leaveReserveLocked(c *conn) {
	if !c.inReserve.Swap(false) {
		return
	}
	d.mu.reserve = slices.DeleteFunc(d.mu.reserve, func(other *conn) bool { return other == c })
	d.roomMade.Notify()
}

// makeRoom ensures that the reserve has room for a connection, by closing the one whose grace period ends first.
// If that is in the future and force is false, it closes none, and returns the time until then.
func (d *Door) makeRoom(force bool) (wait time.Duration) {
	d.mu.Lock()
	if len(d.mu.reserve) < MaxRefusing {
		d.mu.Unlock()
		return 0
	}
	c := slices.MinFunc(d.mu.reserve, func(a, b *conn) int { return a.graceEnd().Compare(b.graceEnd()) })
	wait = min(c.graceEnd().Sub(d.opts.Now()), requestGrace)
	if wait > 0 && !force {
		d.mu.Unlock()
		return wait
	}
	d.forgetLocked(c)
	d.mu.Unlock()

	if !c.used.Load() {
		d.opts.OnRefused()
		if d.opts.TLS == nil {
			// The response fits in the send buffer of a new socket. The timer is for other kinds of connections.
			timeout := time.AfterFunc(time.Millisecond, func() { _ = c.Conn.Close() })
			defer timeout.Stop()
			_, _ = c.Conn.Write(d.opts.Response(ErrLimit))
		}
	}
	_ = c.Conn.Close() // its worker gets an I/O error
	return 0
}

// graceEnd returns when a connection in the reserve may be closed for a new one. The door's lock must be held.
func (c *conn) graceEnd() time.Time {
	if c.serving.Load() || c.isStream() {
		return c.reservedAt.Add(requestGrace)
	}
	return c.reservedAt.Add(silenceGrace)
}
