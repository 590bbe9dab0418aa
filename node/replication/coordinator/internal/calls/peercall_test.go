package calls

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// silentSender replies only for n2. Like a real connection, it never reports a timeout.
type silentSender struct{}

func (silentSender) Send(node string, _ wire.Message, _ time.Duration, h peer.ReplyHandler) peer.PendingCall {
	if node == "n2" {
		h.OnReply(node, &wire.Ack{}, nil)
	}
	return peer.PendingCall{}
}

// slowNodes answers each blocking call after a delay, and counts the overdue reports of each node.
type slowNodes struct {
	Members
	replyAfter time.Duration
	mu         sync.Mutex
	timeouts   map[string]int
}

func (s *slowNodes) peers() *Peers {
	s.timeouts = map[string]int{}
	return &Peers{Self: "n1", Members: s, Transport: s, Sender: silentSender{}, Work: NewWorkGroup()}
}

func (*slowNodes) Distance(string) time.Duration { return 0 }

func (s *slowNodes) Observe(node string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, cluster.ErrOverdue) {
		s.timeouts[node]++
	}
}

func (s *slowNodes) Call(context.Context, string, wire.Message) (wire.Message, error) {
	time.Sleep(s.replyAfter)
	return &wire.Ack{}, nil
}

func TestCallEachEndsUnansweredCalls(t *testing.T) {
	for name, tc := range map[string]struct {
		timeout, latest time.Duration
		want            error
	}{
		"timeout": {time.Second, time.Second, context.DeadlineExceeded},
		"Close":   {time.Hour, drainTimeout + CheckInterval, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &slowNodes{}
				ps := s.peers()
				results, began := make(chan peer.Result[wire.Message], 3), time.Now()
				ps.CallEach([]string{"n2", "n3"}, &wire.Ping{}, tc.timeout, func(r peer.Result[wire.Message]) { results <- r })
				ps.Work.Close()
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

// The second strike makes a node suspect, so it must come before the hedge delay ends, and no earlier than
// planned. A call that is answered in time gets none.
func TestCallReportsOverdueReplies(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		hedgeDelay, replyAfter time.Duration
		strikes                int
	}{
		{BaseHedgeDelay, 99 * ms, 0},
		{BaseHedgeDelay, 101 * ms, 1},
		{BaseHedgeDelay, 199 * ms, 1},
		{BaseHedgeDelay, 201 * ms, 2},
		{BaseHedgeDelay, time.Minute, 2},
		{1010 * ms, 403 * ms, 0},
		{1010 * ms, 405 * ms, 1},
		{1010 * ms, 809 * ms, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &slowNodes{replyAfter: tc.replyAfter}
			ps := s.peers()
			_, err := ps.CallWithDelay(t.Context(), "n2", &wire.Ping{}, tc.hedgeDelay, nil)
			assert.OK(t, err)
			time.Sleep(time.Minute) // no strike may follow the reply
			ps.Work.Close()
			s.mu.Lock()
			defer s.mu.Unlock()
			if got := s.timeouts["n2"]; got != tc.strikes {
				t.Errorf("hedge delay %v, reply after %v: got %d strikes, want %d", tc.hedgeDelay, tc.replyAfter, got, tc.strikes)
			}
		})
	}
}
