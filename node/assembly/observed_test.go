package assembly

import (
	"context"
	"errors"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

func TestObservedCall(t *testing.T) {
	for _, tc := range []struct {
		name, node string
		err        error
		measured   bool
		want       problem.Code
	}{
		{name: "reply", node: "n2", measured: true},
		{name: "call to this node", node: "n1"},
		{name: "error reply", node: "n2", err: &problem.Error{Code: problem.DiskFull}, measured: true, want: problem.DiskFull},
		{name: "not sent", node: "n2", err: &problem.Error{Code: problem.Overloaded, Local: true}, want: problem.Overloaded},
		{name: "unreachable", node: "n2", err: peer.ErrUnreachable},
		{name: "rejected as a non-member", node: "n2", err: &problem.Error{Code: problem.NotMember}, measured: true, want: problem.NotReady},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var now time.Time
			var took time.Duration
			var reported error
			caller := peer.TransportFunc(func(context.Context, string, wire.Message) (wire.Message, error) {
				now = now.Add(time.Millisecond)
				return &wire.Ack{}, tc.err
			})
			transport := &observedTransport{
				Self: "n1", Caller: caller, Now: func() time.Time { return now },
				OnRoundTrip:    func(_ string, d time.Duration) { took = d },
				OnError:        func(_ string, err error) { reported = err },
				IsRemovedOwner: func(string) bool { return false },
				OnFenced:       func(uint64) { t.Error("OnFenced was called") },
			}
			_, err := transport.Call(t.Context(), tc.node, &wire.Ping{})
			if (took == time.Millisecond) != tc.measured || reported != tc.err {
				t.Errorf("measured %v and reported %v", took, reported)
			}
			if e, ok := errors.AsType[*problem.Error](err); (ok && e.Code != tc.want) || (!ok && err != tc.err) {
				t.Errorf("got %v, want code %q", err, tc.want)
			}
		})
	}
}
