package door

import (
	"net"
	"time"
)

// Pending is a request whose handler is running. It must not change while a connection has it.
type Pending struct {
	ID       string
	Deadline time.Time
	// IsWrite means that the request may take effect.
	IsWrite bool
}

// SetPending records the request that is being handled on a connection, or nil after its handler has returned.
func SetPending(nc net.Conn, p *Pending) {
	c, ok := nc.(*conn)
	if !ok {
		return
	}
	c.pending.Lock()
	defer c.pending.Unlock()
	c.pending.request = p
}

// AnswerOverdue answers the requests whose handlers have exceeded their deadlines by more than grace, and closes
// their connections. A handler that is blocked in a system call cannot do that itself. response returns a complete
// HTTP response.
func (d *Door) AnswerOverdue(grace time.Duration, response func(Pending) []byte) {
	overdue := make(map[*conn]Pending)
	d.mu.Lock()
	for c := range d.mu.conns {
		if p, ok := c.takeIfOverdue(grace); ok {
			overdue[c] = p
		}
	}
	d.mu.Unlock()
	for c, p := range overdue {
		timeout := time.AfterFunc(lingerTime, func() { _ = c.Conn.Close() })
		_, _ = c.write(response(p)) // the connection is closed either way
		timeout.Stop()
		_ = c.Conn.Close()
		d.forget(c)
	}
}

// takeIfOverdue takes the connection away from its handler if that is overdue.
func (c *conn) takeIfOverdue(grace time.Duration) (Pending, bool) {
	c.pending.Lock()
	defer c.pending.Unlock()
	p := c.pending.request
	if p == nil || time.Until(p.Deadline) > -grace {
		return Pending{}, false
	}
	c.pending.request = nil
	c.taken.Store(true)
	return *p, true
}
