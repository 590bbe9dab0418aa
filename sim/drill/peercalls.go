package drill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// peerCallDrills lists the drills on the messages of a write, and on how long it waits for their replies.
func peerCallDrills() []Drill {
	return []Drill{
		accountDrill("write-asks-once", 3, writeAsksOnce),
		accountDrill("releases-share-messages", 3, releasesShareMessages),
		accountDrill("voter-pauses-during-round", 3, voterPausesDuringRound),
		accountDrill("forwarded-write-outlasts-pause", 4, forwardedWriteOutlastsPause),
	}
}

// countMessages returns how many messages of some kinds each node gets from the first primary during steps.
func (a *account) countMessages(steps func(), kinds ...wire.Kind) map[string]int {
	return a.countMatching(steps, func(kind wire.Kind) bool { return slices.Contains(kinds, kind) })
}

// countMatching is like countMessages, but asks a function about each message.
func (a *account) countMatching(steps func(), matches func(wire.Kind) bool) map[string]int {
	var mu sync.Mutex
	counts := map[string]int{}
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From == a.nodes[0] && matches(r.Message.Kind()) {
			mu.Lock()
			counts[r.To]++
			mu.Unlock()
		}
		return r.Send()
	})
	steps()
	a.Wait(deliveryTime)
	a.Intercept(nil)
	mu.Lock()
	defer mu.Unlock()
	return maps.Clone(counts)
}

// writeAsksOnce sends each kind of write that needs both the key's value and its receipts.
func writeAsksOnce(a *account) {
	conditional := a.put(`{"count":5}`)
	conditional.IfMatch = "*"
	for _, req := range []coordinator.WriteRequest{a.put(`{"count":1}`), a.operation(`{"add":{"count":1}}`), conditional, a.put("")} {
		// Once a delete is stored, it reads the primaries again, to find puts that have survived it.
		var isDeleteStored atomic.Bool
		got := a.countMatching(func() { a.write(0, req, "") }, func(kind wire.Kind) bool {
			if kind == wire.KindApply && req.Value.Deleted {
				isDeleteStored.Store(true)
			}
			isQuestion := kind == wire.KindRead || kind == wire.KindReceipts || kind == wire.KindPrepare || kind == wire.KindPropose
			return isQuestion && !isDeleteStored.Load()
		})
		if got[a.nodes[1]] != 1 || got[a.nodes[2]] != 1 {
			a.Errorf("%q: got the requests %v, want one for each other primary", req.Value.Bytes, got)
		}
	}
}

// createdKeys is the number of keys that createTogether creates.
const createdKeys = 30

// createTogether runs concurrent rounds on the first primary, and checks that they leave no proposal.
func (a *account) createTogether() {
	var writes sync.WaitGroup
	for i := range createdKeys {
		creation := a.put(`{"count":1}`)
		creation.Key = fmt.Append(nil, "created-", i)
		creation.IfNoneMatch = true
		writes.Go(func() { a.write(0, creation, "") })
	}
	writes.Wait()
	a.Wait(deliveryTime)
	for _, id := range a.IDs {
		if open := a.Node(id).Requests().VoteStats().Open; open > 0 {
			a.Errorf("%s still has %d proposals", id, open)
		}
	}
}

func releasesShareMessages(a *account) {
	got := a.countMessages(a.createTogether, wire.KindRelease, wire.KindReleaseMany)
	if count := got[a.nodes[1]]; count == 0 || count > createdKeys/5 {
		a.Errorf("%d rounds were released with the messages %v", createdKeys, got)
	}
}

// voterPausesDuringRound silences the only other voter for a second, at each step of a round.
func voterPausesDuringRound(a *account) {
	a.create(`{"count":0}`)
	a.Stop(a.nodes[2])
	a.Wait(detectionDelay)
	for _, step := range []wire.Kind{wire.KindPrepare, wire.KindAccept, wire.KindApply} {
		var pause sync.Once
		var resumption sync.WaitGroup
		a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if r.Message.Kind() == step && r.To == a.nodes[1] {
				pause.Do(func() {
					a.Pause(r.To)
					resumption.Go(func() {
						a.Wait(time.Second)
						a.Resume(r.To)
					})
				})
			}
			return r.Send()
		})
		sale := a.operation(`{"add":{"count":1}}`)
		sale.IfMatch = "*"
		a.write(0, sale, "")
		resumption.Wait()
		a.Wait(detectionDelay)
	}
	a.Intercept(nil)
	a.expect(`{"count":3}`)
}

// forwardedWriteOutlastsPause sends writes through a fallback while one primary is down and another is paused. The
// refusal of the third arrives at various times: before the fallback has noticed the pause, and after its end.
func forwardedWriteOutlastsPause(a *account) {
	a.create(`{"count":0}`)
	a.Stop(a.nodes[2])
	for _, isNoticed := range []bool{false, true} {
		for delay := time.Duration(0); delay < 400*time.Millisecond; delay += 80 * time.Millisecond {
			a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
				reply, err := r.Send()
				if r.Message.Kind() == wire.KindChange && r.To == a.nodes[0] && err != nil {
					a.Wait(delay)
				}
				return reply, err
			})
			a.Wait(detectionDelay)
			a.Pause(a.nodes[1])
			remaining := time.Second
			if isNoticed {
				a.Wait(2 * detectionDelay)
				remaining /= 2
			}
			var resumption sync.WaitGroup
			resumption.Go(func() {
				a.Wait(remaining)
				a.Resume(a.nodes[1])
			})
			sale := a.operation(`{"add":{"count":1}}`)
			sale.IfMatch = "*"
			a.write(atFallback, sale, "")
			resumption.Wait()
		}
	}
}
