package drill

import (
	"fmt"
	"net/http"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// deleteNewKey leaves a tombstone on all replicas of a new key.
func (s *stage) deleteNewKey() {
	key, at := s.pickKey(notes, 0)
	q := sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}}
	q.Token = s.Put(q)
	q.Value = ""
	s.Put(q)
}

// expectKeys waits for d and checks the number of keys on each node, including tombstones.
func (s *stage) expectKeys(d time.Duration, want uint64) {
	s.Wait(d)
	for _, id := range s.IDs {
		if got := s.Node(id).Keys(); got != want {
			s.Errorf("%s holds %d keys after %v, want %d", id, got, d, want)
		}
	}
}

// tombstoneFromTheFuture stores a tombstone while the clock is far ahead. It must be
// kept for settle_after from its creation, and no longer.
func tombstoneFromTheFuture(s *stage) {
	s.Wait(settleAfter) // the uptime must not count
	s.SetClock(s.IDs[0], tenYears, 0)
	s.deleteNewKey()
	s.SetClock(s.IDs[0], 0, 0)
	s.expectKeys(settleAfter-time.Second, 1)
	s.expectKeys(settleAfter, 0)
}

// tombstoneBehindConflicts checks that a tombstone is collected even if it is preceded by more
// unmergeable keys than one round of garbage collection handles.
func tombstoneBehindConflicts(s *stage) {
	const conflicts = 4200
	for _, value := range []string{"not JSON", "not JSON either"} {
		reqs := make([]coordinator.WriteRequest, conflicts)
		for i := range reqs {
			reqs[i] = coordinator.WriteRequest{Keyspace: baskets, Key: fmt.Append(nil, i), Value: causal.Value{Bytes: []byte(value)}}
		}
		s.WriteBatch(s.IDs[0], reqs)
	}
	s.deleteNewKey()
	s.expectKeys(settleAfter+settleAfter/3, conflicts)
}

// deletedForksAreCollected leaves keys with siblings whose merge is a delete. The resolver merges no deletes itself.
func deletedForksAreCollected(s *stage) {
	const script = `
export const samples = [{ count: 1 }, { count: 2 }, { count: 5 }]
export const merge3 = (base, older, newer) => ({ count: older.count + newer.count - (base?.count ?? 0) })
export const update = (value, { close }) => close ? DELETE : { count: (value?.count ?? 0) + 1 }`
	s.Must(oracle.SetupScript(s.Ctx, s.Cluster, s.IDs, withAncestors, script))
	s.Converge()
	keysOfSetup := s.Node(s.IDs[0]).Keys()
	for _, deletion := range []oracle.Request{
		{Method: http.MethodDelete},
		{Method: http.MethodPost, IdempotencyKey: "close/1", Body: []byte(`{"close":true}`)},
	} {
		c := s.newCounter()
		c.put(0, c.get(0, 0), 5)
		c.split()
		c.put(0, c.get(0, 5), 6)
		c.Wait(10 * time.Millisecond)
		c.put(1, c.get(1, 5), 7)
		c.Wait(10 * time.Millisecond)
		c.send(1, deletion, http.StatusNoContent)
		c.heal()
		c.get(0, 0)
		s.expectKeys(3*settleAfter, keysOfSetup) // once for the siblings, and once for their tombstone
	}
}

// withSingleCopies adds the keyspace baskets, without ancestors, and sets N to 1 in all keyspaces.
func withSingleCopies(o *sim.Options) {
	withBaskets(o)
	for i := range o.Config.Keyspaces {
		ks := &o.Config.Keyspaces[i]
		ks.N, ks.R, ks.W, ks.Ancestors = 1, 1, 1, false
	}
}
