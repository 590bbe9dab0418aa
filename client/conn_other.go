//go:build !unix

package client

import "net"

// canCheckIdleConns is false because this system has no portable read that does not wait. All requests
// then use net/http, which watches its idle connections with goroutines.
const canCheckIdleConns = false

func newQuietCheck(net.Conn) func() bool {
	return func() bool { return false }
}
