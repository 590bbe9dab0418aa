package door

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// OnDisconnect calls f if the client closes the connection before stop is called. The caller must
// have read its request, and must not read again until stop has returned.
func OnDisconnect(nc net.Conn, f func()) (stop func()) {
	c, ok := nc.(*conn)
	if !ok {
		return func() {}
	}
	// Setting a deadline fails only on a closed connection, which the read then reports.
	_ = c.SetReadDeadline(time.Time{})
	var wg sync.WaitGroup
	wg.Go(func() {
		if c.awaitDisconnect() {
			f()
		}
	})
	return func() {
		_ = c.SetReadDeadline(time.Unix(1, 0))
		wg.Wait()
		_ = c.SetReadDeadline(time.Time{})
	}
}

// resetCheckInterval is the pause between the checks of OnReset.
const resetCheckInterval = 5 * time.Millisecond

// OnReset calls f if the client resets its TCP connection before stop is called.
func OnReset(nc net.Conn, f func()) (stop func()) {
	if c, ok := nc.(*conn); ok {
		nc = c.Conn
	}
	socket, ok := nc.(*net.TCPConn)
	if !ok {
		return func() {}
	}
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(resetCheckInterval)
		defer ticker.Stop()
		for !wasReset(socket) {
			select {
			case <-ticker.C:
			case <-stopped:
				return
			}
		}
		f()
	})
	return func() {
		close(stopped)
		wg.Wait()
	}
}

// wasReset makes an empty write, which sends nothing. A read would not show the reset of a client that ends its output
// in order first, as the Python client does, and any client with TLS.
func wasReset(socket *net.TCPConn) bool {
	_, err := socket.Write(nil)
	return errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// Disconnected reports whether the client has closed the connection, or closes it within timeout.
// The caller must have read its request.
func Disconnected(nc net.Conn, timeout time.Duration) bool {
	c, ok := nc.(*conn)
	if !ok {
		return false
	}
	defer func() { _ = c.SetReadDeadline(time.Time{}) }()
	// Try several times. On a busy machine a short deadline can pass before Read starts, and Read
	// then fails without looking at the socket.
	const attempts = 4
	for range attempts {
		if c.SetReadDeadline(time.Now().Add(timeout/attempts)) != nil || c.awaitDisconnect() {
			return true
		}
	}
	return false
}

// awaitDisconnect reports whether the connection ends before more input or the read deadline.
func (c *conn) awaitDisconnect() bool {
	b := make([]byte, 1)
	n, err := c.reader.Read(b)
	if n > 0 {
		c.reader = io.MultiReader(bytes.NewReader(b), c.reader) // the start of a pipelined request
	}
	return n == 0 && !errors.Is(err, os.ErrDeadlineExceeded)
}

// OnClose sets a function to be called when the server closes the connection.
func OnClose(nc net.Conn, f func()) {
	if c, ok := nc.(*conn); ok {
		c.onClose.Store(&f)
	}
}

// Interrupt makes all reads and writes of the connection fail. It must still be closed.
func Interrupt(nc net.Conn) {
	if c, ok := nc.(*conn); ok {
		_ = c.Conn.Close() // it may be closed already
	}
}
