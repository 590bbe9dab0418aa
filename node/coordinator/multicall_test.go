package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/peer"
	"dynamo/node/wire"
)

// silentSender replies only for n2. Like a real connection, it never reports a timeout.
type silentSender struct{}

func (silentSender) Send(node string, _ wire.Message, _ time.Duration, h peer.ReplyHandler) peer.PendingCall {
	if node == "n2" {
		h.OnReply(node, &wire.Ack{}, nil)
	}
	return peer.PendingCall{}
}

func TestCallEachEndsUnansweredCalls(t *testing.T) {
	for name, tc := range map[string]struct {
		timeout, latest time.Duration
		want            error
	}{
		"timeout": {time.Second, time.Second, context.DeadlineExceeded},
		"Close":   {time.Hour, drainTimeout + checkInterval, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeCluster{}
				c := s.coordinator()
				c.settings.Sender = silentSender{}
				results, began := make(chan peer.Result[wire.Message], 3), time.Now()
				c.callEach([]string{"n2", "n3"}, &wire.Ping{}, tc.timeout, func(r peer.Result[wire.Message]) { results <- r })
				c.Close()
				if took := time.Since(began); len(results) != 2 || took > tc.latest {
					t.Fatalf("got %d results after %v, want 2 within %v", len(results), took, tc.latest)
				}
				if r := <-results; r.Node != "n2" || r.Err != nil {
					t.Errorf("got %+v, want the reply of n2", r)
				}
				if r := <-results; r.Node != "n3" || !errors.Is(r.Err, tc.want) {
					t.Errorf("got %+v, want %v for n3", r, tc.want)
				}
				if s.timeouts["n2"] != 0 || s.timeouts["n3"] != 2 {
					t.Errorf("got the overdue reports %v, want two for n3", s.timeouts)
				}
			})
		})
	}
}
