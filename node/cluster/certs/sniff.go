package certs

import (
	"io"
	"net"
)

// handshakeRecord is the first byte from a TLS client. Neither an HTTP request nor the peer
// protocol can begin with it.
const handshakeRecord = 0x16

// Sniff waits for the first byte of an accepted connection and reports whether it begins a TLS
// handshake. The returned connection still yields that byte.
func Sniff(c net.Conn) (_ net.Conn, isTLS bool, err error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, false, err
	}
	return &sniffedConn{Conn: c, unread: first}, first[0] == handshakeRecord, nil
}

type sniffedConn struct {
	net.Conn
	unread []byte
}

func (c *sniffedConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
