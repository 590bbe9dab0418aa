package api

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcerts"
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

// TestPauseCountsTowardTimeout checks that the timeout of a write is already running when the node looks for a pause.
// The next pause could otherwise begin unnoticed between the two.
func TestPauseCountsTowardTimeout(t *testing.T) {
	checked := make(chan time.Time, 1)
	h := start(t, func(o *Options) {
		o.ResumedWithin = func(time.Duration) bool {
			checked <- time.Now()
			return false
		}
	})
	h.kv.setBefore(func(ctx context.Context, _ []byte) error {
		deadline, _ := ctx.Deadline()
		if left := deadline.Sub(<-checked); left > 20*time.Second {
			t.Errorf("the write has %v after the check, want at most its timeout", left)
		}
		return nil
	})
	w := dial(t, h.addr)
	w.send("PUT /v1/kv/ks/k?timeout=20s HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
	if got := w.read("PUT").StatusCode; got != 204 {
		t.Errorf("got status %d, want 204", got)
	}
}

const emptyPutLine = `{"op":"put","key":"k","value_base64":""}`

func TestRunningWriteIsAbandoned(t *testing.T) {
	for _, tc := range []struct {
		name, request, body string
		paused              bool
		want                error
	}{
		{"put after a pause", "PUT /v1/kv/ks/k?timeout=20s", "v", true, context.Canceled},
		{"batch after a pause", "POST /v1/kv/ks?timeout=20s", emptyPutLine, true, context.Canceled},
		{"batch without a pause", "POST /v1/kv/ks?timeout=1s", emptyPutLine, false, context.DeadlineExceeded},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var isRunning atomic.Bool
			h := start(t, func(o *Options) {
				o.ResumedWithin = func(time.Duration) bool { return tc.paused }
			})
			w := dial(t, h.addr)
			ended := make(chan error, 1)
			h.kv.setBefore(func(ctx context.Context, _ []byte) error {
				isRunning.Store(true)
				_ = w.Conn.(*net.TCPConn).CloseWrite()
				<-ctx.Done()
				ended <- ctx.Err()
				return ctx.Err()
			})
			w.send("%s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", tc.request, len(tc.body), tc.body)
			w.read("POST")
			if !isRunning.Load() {
				t.Fatal("the write has not started")
			}
			if err := <-ended; !errors.Is(err, tc.want) {
				t.Errorf("the write has ended with %v, want %v", err, tc.want)
			}
		})
	}
}

func TestResetStopsBatch(t *testing.T) {
	for _, name := range []string{"plain", "half-closed", "TLS"} {
		t.Run(name, func(t *testing.T) {
			var h *testServer
			var w *rawConn
			var socket net.Conn
			if name == "TLS" {
				ca := testcerts.New(t, time.Now)
				h = start(t, func(o *Options) { o.TLS = ca.Source("n1") })
				var secure *tls.Conn
				w, secure = dialTLS(t, h.addr, ca)
				socket = secure.NetConn()
			} else {
				h = start(t)
				w = dial(t, h.addr)
				socket = w.Conn
			}
			assert.OK(t, socket.(*net.TCPConn).SetLinger(0))
			started, ended := make(chan struct{}), make(chan error, 1)
			h.kv.setBefore(func(ctx context.Context, _ []byte) error {
				close(started)
				<-ctx.Done()
				ended <- ctx.Err()
				return ctx.Err()
			})
			w.send("POST /v1/kv/ks?timeout=20s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(emptyPutLine), emptyPutLine)
			<-started
			if name == "half-closed" {
				assert.OK(t, socket.(*net.TCPConn).CloseWrite())
			}
			assert.OK(t, w.Close())
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("the write has ended with %v, want its cancellation", err)
			}
		})
	}
}
