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

// WasReset reports whether the client has reset the connection.
func WasReset(nc net.Conn) bool {
	c, ok := nc.(*conn)
	if !ok {
		return false
	}
	socket, ok := c.Conn.(*net.TCPConn)
	if !ok {
		return false
	}
	// A read would not show a reset that follows the end of the input. An empty write does, and sends nothing.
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
