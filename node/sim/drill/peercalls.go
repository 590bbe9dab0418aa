package drill

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/sim"
	"dynamo/node/wire"
)

// peerCallDrills lists the drills on the messages of a write, and on how long it waits for their replies.
func peerCallDrills() []Drill {
	return []Drill{
		accountDrill("write-asks-once", 3, writeAsksOnce),
		accountDrill("voter-pauses-during-round", 3, voterPausesDuringRound),
	}
}

// countMessages returns how many messages of some kinds each node gets from the first primary during steps.
func (a *account) countMessages(steps func(), kinds ...wire.Kind) map[string]int {
	var mu sync.Mutex
	counts := map[string]int{}
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From == a.nodes[0] && slices.Contains(kinds, r.Message.Kind()) {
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
		got := a.countMessages(func() { a.write(0, req, "") }, wire.KindRead, wire.KindReceipts, wire.KindPrepare)
		if got[a.nodes[1]] != 1 || got[a.nodes[2]] != 1 {
			a.Errorf("%q: got the requests %v, want one for each other primary", req.Value.Bytes, got)
		}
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
