package client

// After an orderly close, the kernel goes on retransmitting what a socket has not delivered. A write that the client
// has given up could then run after its later writes:
//
//  1. The link to n1 loses packets, and a put of "paid" times out.
//  2. The application repeats it through n2, and then puts "shipped".
//  3. The link recovers, and n1 stores "paid".
//
// So a connection is reset, which discards those bytes, if it is closed while a write has no response. All others
// close in order. The clients for TypeScript and Python do the same.
//
// A reset would fail the other calls of a coalesced request. So such a request states a time after which the node starts
// none of its writes, and a caller that gives up a write returns only when that time has come. In the case above, n1
// hands back "paid", which nobody sends again, and the other writes, which are then sent alone.

import (
	"crypto/tls"
	"net"
)

// startWindow is the time within which the writes of a coalesced request must start.
const startWindow = 2 * maxRoundTrip

// setResetOnClose chooses how c ends. It does nothing unless c is TCP, with or without TLS.
func setResetOnClose(c net.Conn, resets bool) {
	switch c := c.(type) {
	case *tls.Conn:
		setResetOnClose(c.NetConn(), resets)
	case *net.TCPConn:
		seconds := -1 // the default
		if resets {
			seconds = 0
		}
		_ = c.SetLinger(seconds) // it fails only if the connection has ended
	}
}
