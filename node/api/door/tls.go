package door

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"dynamo/node/cluster/certs"
)

// Errors for a client that uses the wrong protocol.
var (
	ErrPlaintext = errors.New("this port serves HTTPS, but the client sent plain HTTP; use https://")
	ErrNoTLS     = errors.New("this port serves plain HTTP, but the client began a TLS handshake; use http://")
)

// negotiate detects the client's protocol and runs the TLS handshake. The first Read calls it, so a
// slow client does not block Accept. After a rejection it returns io.EOF.
func (c *conn) negotiate() error {
	o := &c.door.opts
	stream, isTLS, err := certs.Sniff(c.Conn)
	switch {
	case err != nil:
		return err
	case isTLS && o.TLS == nil:
		err = ErrNoTLS
	case isTLS:
		return c.handshake(tls.Server(stream, o.TLS))
	case o.TLS != nil && !o.AllowPlaintext:
		err = ErrPlaintext
	default:
		c.reader = stream
		return nil
	}
	o.OnHandshakeError(c.RemoteAddr(), err)
	c.linger.Store(true)
	_, _ = c.Conn.Write(o.Response(err)) // the connection is closed either way
	return io.EOF
}

func (c *conn) handshake(secure *tls.Conn) error {
	timeout := time.AfterFunc(c.door.opts.HandshakeTimeout, func() { _ = c.Conn.Close() })
	defer timeout.Stop()
	if err := secure.Handshake(); err != nil {
		c.door.opts.OnHandshakeError(c.RemoteAddr(), err)
		return io.EOF
	}
	c.reader = secure
	c.secure.Store(secure)
	return nil
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if c.used.Load() {
		return c.read(p)
	}
	if c.inReserve.Load() {
		timeout := time.AfterFunc(refuseTimeout, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
		defer timeout.Stop()
	}
	n, err := c.read(p)
	c.used.Store(n > 0)
	if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	if c.inReserve.Load() {
		c.door.opts.OnRefused()
		_, _ = c.Write(c.door.opts.Response(ErrLimit)) // the connection is closed either way
	}
	// Close an unused connection like an idle one. A client that keeps it in a pool would take a
	// 408 for the response to its next request.
	return 0, io.EOF
}

func (c *conn) read(p []byte) (int, error) {
	if c.reader == nil && c.negotiateErr == nil {
		c.negotiateErr = c.negotiate()
	}
	if c.negotiateErr != nil {
		return 0, c.negotiateErr
	}
	n, err := c.reader.Read(p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		if n > 0 {
			// TLS can return the last bytes together with EOF, and repeats it on the next call.
			// ReachedEOF must stay false for a request that is complete with these bytes.
			return n, nil
		}
		c.ended.Store(true)
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if c.taken.Load() {
		return 0, net.ErrClosed
	}
	return c.write(p)
}

func (c *conn) write(p []byte) (int, error) {
	if secure := c.secure.Load(); secure != nil {
		return secure.Write(p)
	}
	if o := &c.door.opts; o.TLS != nil && !o.AllowPlaintext {
		return 0, net.ErrClosed // the handshake did not complete
	}
	return c.Conn.Write(p)
}
