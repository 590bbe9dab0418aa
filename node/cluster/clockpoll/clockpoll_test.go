package clockpoll

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/clock"
	"dynamo/node/model/wire"
	"dynamo/tests/teststate"
)

// This node's clock is an hour ahead in every case.
func TestRun(t *testing.T) {
	for _, tc := range []struct {
		name           string
		n2, n3         error
		starts, offset time.Duration
	}{
		{name: "all answer"},
		{name: "one is down", n3: peer.ErrUnreachable, offset: -1},
		{name: "alone", n2: peer.ErrUnreachable, n3: peer.ErrUnreachable, starts: startupTimeout, offset: time.Hour},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				own := func() time.Time { return time.Now().Add(time.Hour) }
				p := Poller{Self: "n1", Clock: clock.New(own), View: teststate.Open(t, nil, own).View, Now: own, Logger: slog.New(slog.DiscardHandler)}
				p.Reachable = func(string) bool { return true }
				p.Transport = peer.TransportFunc(func(_ context.Context, node string, _ wire.Message) (wire.Message, error) {
					return &wire.ClockReply{UnixMs: uint64(time.Now().UnixMilli())}, map[string]error{"n2": tc.n2, "n3": tc.n3}[node]
				})
				ctx, stop := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				defer wg.Wait()
				defer stop()
				began, initialized := time.Now(), make(chan struct{})
				wg.Go(func() { p.Run(ctx, initialized) })
				<-initialized
				if took := time.Since(began); took < tc.starts || took > tc.starts+retryInterval {
					t.Errorf("the node may serve after %v, want %v", took, tc.starts)
				}
				// Two clocks that differ have no majority, so any time between them is right.
				if got := time.Until(p.Clock.Now()); tc.offset >= 0 && got != tc.offset {
					t.Errorf("the cluster's time is %v ahead, want %v", got, tc.offset)
				}
			})
		})
	}
}
