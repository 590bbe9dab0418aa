package api

import (
	"net"
	"testing"
	"time"
)

func TestAbandonedWrite(t *testing.T) {
	for _, tc := range []struct {
		name                 string
		paused, disconnected bool
		status, stored       int
	}{
		{"client left during a pause", true, true, 503, 0},
		{"client waited through a pause", true, false, 204, 1},
		{"half-closed connection without a pause", false, true, 204, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			sent := make(chan struct{})
			h := start(t, func(o *Options) {
				o.ResumedWithin = func(time.Duration) bool {
					<-sent
					return tc.paused
				}
			})
			w := dial(t, h.addr)
			w.send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
			if tc.disconnected {
				if err := w.Conn.(*net.TCPConn).CloseWrite(); err != nil {
					t.Error(err)
				}
			}
			close(sent)
			if got := w.read("PUT").StatusCode; got != tc.status || len(h.kv.objects) != tc.stored {
				t.Errorf("got status %d and %d keys, want %d and %d", got, len(h.kv.objects), tc.status, tc.stored)
			}
			if !tc.disconnected {
				w.send("GET /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\n\r\n")
				if got := w.read("GET").StatusCode; got != 200 {
					t.Errorf("next request on the connection: got status %d, want 200", got)
				}
			}
		})
	}
}
