package sim

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// While a node starts, the others may disagree about the host of a key's queue. Two distant primaries then propose at
// once, and each needs the vote of the other. They must not outbid each other until their deadlines.
func TestDistantProposersTakeTurns(t *testing.T) {
	const roundTrip, headStarts = 200 * time.Millisecond, 20
	simulateFilled(t, interceptable(newOptions(3, 1, locks())), func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 2*headStarts)
		for _, key := range keys[:headStarts] {
			h.MustDo(h.TryWrite(nodes[0], conditionalPut(key, "taken", "")))
		}
		h.Network.SetFaults(peer.Faults{MinDelay: roundTrip / 2, MaxDelay: roundTrip / 2})
		h.Wait(3 * time.Minute) // until the nodes have forgotten the earlier, shorter round trips
		h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
			kind := r.Message.Kind()
			isVote := kind == wire.KindPrepare || kind == wire.KindAccept
			isForQueueHost := kind == wire.KindChange || kind == wire.KindComplete
			if isForQueueHost || (isVote && r.To == nodes[0]) {
				return nil, &problem.Error{Code: problem.NotReady, Detail: "refused by the test"}
			}
			return r.Send()
		})
		for i, key := range keys {
			headStart := time.Duration(i%headStarts)*roundTrip/10 + roundTrip/20
			var winners atomic.Int32
			var clients sync.WaitGroup
			for _, via := range nodes[1:] {
				clients.Go(func() {
					ctx, cancel := context.WithTimeout(h.Ctx, 10*roundTrip)
					defer cancel()
					_, err := h.Node(via).Requests().Write(ctx, conditionalPut(key, via, ""))
					if err == nil {
						winners.Add(1)
					} else if !isCode(err, problem.PreconditionFailed) {
						t.Errorf("via %s, with a head start of %v: %v", via, headStart, err)
					}
				})
				h.Wait(headStart)
			}
			clients.Wait()
			var want int32
			if isNew := i >= headStarts; isNew {
				want = 1
			}
			if got := winners.Load(); got != want {
				t.Errorf("%d clients have created %s, want %d", got, key, want)
			}
		}
	})
}
