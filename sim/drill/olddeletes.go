package drill

import (
	"context"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// oldDeleteDrills lists the drills on the search for the first attempt of a delete with an idempotency key and no context.
func oldDeleteDrills() []Drill {
	interceptable := func(o *sim.Options) { o.Interceptable = true }
	drill := func(name string, play func(*account)) Drill {
		return Drill{name, oracle.ExactlyOnce, 5, func(s *stage) { play(s.newAccount(withAncestors)) }, interceptable}
	}
	return []Drill{
		drill("delete-of-old-key-asks-no-log", deleteOfOldKeyAsksNoLog),
		drill("delete-is-only-in-other-log", deleteIsOnlyInOtherLog),
	}
}

// ageKey gives the key a history that all logs have dropped.
func (a *account) ageKey() {
	for range writesBeyondPast {
		a.add(0, 1)
	}
	a.Wait(weekend)
}

func deleteOfOldKeyAsksNoLog(a *account) {
	for _, laterWrites := range []int{0, 3} {
		a.nextKey()
		a.ageKey()
		for range laterWrites {
			a.add(0, 1)
		}
		if got := a.countMessages(func() { a.write(0, a.deletion(""), "") }, wire.KindHistory); len(got) > 0 {
			a.Errorf("the delete has searched the logs %v", got)
		}
		a.expect()
	}
}

// deleteIsOnlyInOtherLog repeats a delete of an old key through a node that has missed its first attempt. That attempt
// is no longer in the object, and the other nodes seem to have no receipt of it.
func deleteIsOnlyInOtherLog(a *account) {
	a.ageKey()
	a.options = coordinator.Options{PrimariesOnly: true}
	a.Stop(a.nodes[0])
	a.Wait(detectionDelay)
	deletion := a.deletion("")
	a.write(1, deletion, "")
	for range writesBeyondPast {
		a.add(1, 1)
	}
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From != a.nodes[0] && r.To != a.nodes[0] {
			return r.Send()
		}
		if r.Message.Kind() == wire.KindReceiptsGet || copiesData(r) {
			return nil, errRefused()
		}
		if m, ok := r.Message.(*wire.Read); ok {
			clear(m.Receipts)
		}
		if m, ok := r.Message.(*wire.Receipts); ok {
			clear(m.IDs)
		}
		return r.Send()
	})
	a.Start(a.nodes[0])
	a.Wait(time.Second)
	if resp, err := a.TryWrite(a.nodes[0], deletion); err != nil || !resp.Replayed {
		a.Errorf("the retry was not recognized: %v", err)
	}
	a.Intercept(nil)
	a.options = coordinator.Options{}
	a.expect(countOf(writesBeyondPast))
}
