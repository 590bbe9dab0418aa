package drill

import (
	"context"
	"fmt"
	"sync"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/sim"
	"dynamo/node/sim/oracle"
	"dynamo/node/wire"
)

// olderNodeDrills lists the drills beside a node of the previous release.
func olderNodeDrills() []Drill {
	play := func(s *stage) {
		// With random delays, the older node may seem to be the slower voter, which rightly gets no early proposal.
		s.Network.SetFaults(peer.Faults{MinDelay: 25 * time.Microsecond, MaxDelay: 26 * time.Microsecond})
		olderNodeLacksOnlyNewMessages(s.newAccount(withAncestors))
	}
	return []Drill{{"older-node-lacks-only-new-messages", oracle.Available, 3, play, func(o *sim.Options) {
		withInterceptionAndLongContexts(o)
		o.OlderNodes = []string{olderNode}
	}}}
}

const olderNode = "n3"

// olderNodeLacksOnlyNewMessages has a node reject each new message. It must not get that one again soon, and must still
// get all that its release knows.
func olderNodeLacksOnlyNewMessages(a *account) {
	for i := 0; a.nodes[0] == olderNode; i++ {
		a.key, a.nodes = a.pickKey(oracle.Keyspace, i)
	}
	via := a.nodes[0]
	var mu sync.Mutex
	counts := map[wire.Kind]int{}
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		_, isRead := r.Message.(*wire.Read)
		if r.From == via && r.To == olderNode && (!isRead || isLookup(r.Message)) {
			mu.Lock()
			counts[r.Message.Kind()]++
			mu.Unlock()
		}
		return r.Send()
	})
	// Each write ends before the next begins, so only the first of a kind can be rejected.
	for i := range 10 {
		creation := a.put(`{"count":1}`)
		creation.Key, creation.IfNoneMatch = fmt.Append(nil, "single-", i), true
		a.write(0, creation, "")
		a.Wait(deliveryTime)

		var batch []coordinator.WriteRequest
		for line := range 4 {
			put := unkeyed(a.put(`{"count":1}`))
			put.Keyspace, put.Key = notes, fmt.Append(nil, "line-", i, "-", line)
			batch = append(batch, put)
		}
		for _, result := range a.Node(via).Requests().WriteMany(a.Ctx, batch) {
			a.Must(result.Err)
		}
		a.Wait(deliveryTime)
	}
	a.createTogether()
	a.options = coordinator.Options{R: coordinator.QuorumAll, PrimariesOnly: true}
	a.write(0, a.operation(`{"add":{"count":1}}`), "")
	a.Intercept(nil)

	mu.Lock()
	defer mu.Unlock()
	for _, kind := range sim.NewKinds() {
		if counts[kind] != 1 {
			a.Errorf("the older node got %v %d times, want once", kind, counts[kind])
		}
	}
	if counts[wire.KindReleaseMany] == 0 || counts[wire.KindRead] == 0 {
		a.Errorf("the older node got no shared releases or no lookups in reads: %v", counts)
	}
}
