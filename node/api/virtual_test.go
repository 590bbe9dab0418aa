package api

import (
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/memnet"
)

// onVirtualTime runs test against a server on virtual time. connect opens an in-memory connection.
func onVirtualTime(t *testing.T, change func(*Options), test func(t *testing.T, h *testServer, connect func() *rawConn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // fasthttp's worker pool exits after a sleep
		var network memnet.Network
		h := startOn(t, network.Listen(), change)
		test(t, h, func() *rawConn {
			c, err := network.DialContext(t.Context(), "tcp", h.addr)
			assert.OK(t, err)
			return newRawConn(t, c)
		})
	})
}
