package door

// Closing a listener resets the connections that it has not accepted yet. Their clients may have sent a write, and cannot
// tell whether it was stored. So a draining Door first makes the kernel refuse new connections, and serves the others.

import (
	"syscall"
	"time"
)

// handshakeWait is how long Accept waits while draining, for TCP handshakes that began before.
const handshakeWait = 100 * time.Millisecond

// socketListener is a listener of the operating system, such as *net.TCPListener.
type socketListener interface {
	syscall.Conn
	SetDeadline(time.Time) error
}

// StartDraining refuses new connections. Open ones remain usable, but their responses should have "Connection: close".
func (d *Door) StartDraining() {
	d.drainOnce.Do(func() {
		close(d.stop)
		if l, ok := d.Listener.(socketListener); ok && refuseNewConnections(l) {
			d.limitAccept(l)
			return
		}
		_ = d.closeListener() // Shutdown returns the error
	})
}

// limitAccept makes l.Accept fail after handshakeWait.
func (d *Door) limitAccept(l socketListener) {
	_ = l.SetDeadline(d.opts.Now().Add(handshakeWait)) // fails only after Close, and then Accept fails too
}

// extendForBacklog moves the deadline of Accept if a connection is waiting, and reports whether it has. On a busy machine,
// the deadline can pass before Accept looks at the backlog.
func (d *Door) extendForBacklog() bool {
	l, ok := d.Listener.(socketListener)
	if !ok || !hasBacklog(l) {
		return false
	}
	d.limitAccept(l)
	return true
}

// Draining reports whether the Door refuses new connections.
func (d *Door) Draining() bool {
	select {
	case <-d.stop:
		return true
	default:
		return false
	}
}

// IsEmpty reports whether no connection is open, and none can be added any more.
func (d *Door) IsEmpty() bool { return d.acceptEnded.Load() && d.Count() == 0 }

// Shutdown closes the listener and all idle connections. Requests in progress continue.
func (d *Door) Shutdown() error {
	d.StartDraining()
	err := d.closeListener()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return nil
	}
	d.mu.closed = true
	for c := range d.mu.conns {
		if !c.active.Load() {
			_ = c.Conn.Close() // its worker gets a read error and releases the connection
		}
	}
	if len(d.mu.conns) == 0 {
		close(d.mu.empty)
	}
	return err
}

// Close implements net.Listener.
func (d *Door) Close() error { return d.Shutdown() }

// Abort closes all open connections, including those with a request in progress.
func (d *Door) Abort() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.mu.conns {
		_ = c.Conn.Close() // its worker gets an I/O error
	}
}

// Drained returns a channel that is closed after Shutdown, once no connections remain.
func (d *Door) Drained() <-chan struct{} { return d.mu.empty }
