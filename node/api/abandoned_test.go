package api

import (
	"context"
	"errors"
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

// TestPauseCountsTowardTimeout pauses the node right after it has found that the client still waits.
func TestPauseCountsTowardTimeout(t *testing.T) {
	h := start(t, func(o *Options) {
		o.ResumedWithin = func(time.Duration) bool {
			time.Sleep(60 * time.Millisecond)
			return false
		}
	})
	h.kv.setBefore(func(ctx context.Context, _ []byte) error { return ctx.Err() })
	w := dial(t, h.addr)
	w.send("PUT /v1/kv/ks/k?timeout=50ms HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
	if got := w.read("PUT").StatusCode; got != 503 || len(h.kv.objects) != 0 {
		t.Errorf("got status %d and %d keys, want 503 and none", got, len(h.kv.objects))
	}
}

func TestWriteAbandonedAfterPause(t *testing.T) {
	h := start(t, func(o *Options) { o.ResumedWithin = func(time.Duration) bool { return true } })
	w := dial(t, h.addr)
	ended := make(chan error, 1)
	h.kv.setBefore(func(ctx context.Context, _ []byte) error {
		_ = w.Close()
		<-ctx.Done()
		ended <- ctx.Err()
		return ctx.Err()
	})
	w.send("PUT /v1/kv/ks/k?timeout=20s HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the write has ended with %v, want its cancellation", err)
	}
}
