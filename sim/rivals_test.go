package sim

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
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
			isVote := kind == wire.KindPrepare || kind == wire.KindAccept || kind == wire.KindPropose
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

// During a move, the primaries copy votes. That raises the promises of all keys, and so refuses the rounds that are in
// progress. No rival is at work then, so a distant proposer has nobody to wait for.
func TestCopiedPromiseIsNoRival(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	simulateFilled(t, interceptable(newOptions(4, 1, locks())), func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 2)
		h.MustDo(h.TryWrite(nodes[0], conditionalPut(keys[0], "taken", "")))
		h.Network.SetFaults(peer.Faults{MinDelay: roundTrip / 2, MaxDelay: roundTrip / 2})
		h.Wait(3 * time.Minute) // until the nodes have forgotten the earlier, shorter round trips

		// The copies are held back until the proposer has its promises.
		isCopying := map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}, "n4": {}}
		proposed := make(chan struct{})
		var firstBallot atomic.Uint64
		var wasRefused atomic.Bool
		h.Intercept(func(ctx context.Context, r Request) (wire.Message, error) {
			accept, isAccept := r.Message.(*wire.Accept)
			if isAccept && firstBallot.CompareAndSwap(0, accept.Ballot) {
				close(proposed)
			}
			reply, err := r.Send()
			if vote, ok := reply.(*wire.Vote); ok && err == nil && isAccept && vote.Refused != 0 {
				wasRefused.Store(true)
			}
			if page, ok := reply.(*wire.VotesReply); ok && err == nil {
				isCopying[r.From].Store(true)
				select {
				case <-proposed:
					page.Promised = firstBallot.Load() + 1 // as if the source had seen a later round of another key
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			return reply, err
		})
		h.MustDo(h.Node(nodes[0]).Membership().Leave(h.Ctx, nodes[2], false))
		h.Until(time.Minute, "a majority copies votes", func() bool { return isCopying[nodes[0]].Load() && isCopying[nodes[1]].Load() })

		ctx, cancel := context.WithTimeout(h.Ctx, 8*roundTrip)
		defer cancel()
		h.MustDo(h.Node(nodes[0]).Requests().Write(ctx, conditionalPut(keys[1], "mine", "")))
		if !wasRefused.Load() {
			t.Error("the copies have not interrupted the round")
		}
	})
}
