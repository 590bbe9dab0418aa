package api

import (
	"strings"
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

// These responses are not written by a handler, and must not inherit the deadline of the previous one.
func TestEarlyResponsesAfterPause(t *testing.T) {
	configure := func(o *Options) {
		o.Limits.ClientTimeout = time.Second
		o.Limits.IdleTimeout = time.Minute
	}
	onVirtualTime(t, configure, func(t *testing.T, _ *testServer, connect func() *rawConn) {
		for headers, status := range map[string]string{
			"Expect: 100-continue\r\nContent-Length: 3\r\n\r\n": "100",
			"Content-Length: three\r\n\r\n":                     "400",
			"Unfinished: ":                                      "408",
		} {
			w := connect()
			w.send("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n").read("GET").want(t, 200)
			time.Sleep(3 * time.Second)
			w.send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\n%s", headers)
			if line, err := w.r.ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 "+status) {
				t.Errorf("%q: got %q, %v; want status %s", headers, line, err, status)
			}
		}
	})
}
