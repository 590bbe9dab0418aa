package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/history"
)

// successorDrills lists the drills for replicas that store the objects of a batch as they are.
func successorDrills() []Drill {
	const equal = "replicas become equal"
	return []Drill{
		{"replica-misses-a-batch", equal, 3, replicaMissesABatch, withBatchKeyspaces},
		{"wrong-hash-meets-sibling", history.NotLost, 3, wrongHashMeetsSibling, withBatchKeyspaces},
		{"successor-meets-ancestor", history.NotLost, 3, successorMeetsAncestor, func(o *sim.Options) {
			withBaskets(o)
			o.Interceptable = true
		}},
		{"wrong-hash-is-scrubbed", equal, 3, wrongHashIsScrubbed, func(o *sim.Options) {
			withBatchKeyspaces(o)
			o.TrustSummaries = true // the node would stop at the wrong hash
		}},
	}
}

// putInBatch sends a put as a batch of one line, and waits until all replicas can have it.
func (s *stage) putInBatch(q sim.Call) {
	s.WriteBatch(q.Via, []coordinator.WriteRequest{{
		Keyspace: q.Keyspace, Key: []byte(q.Key), Token: q.Token, Value: causal.Value{Bytes: []byte(q.Value), ContentType: "application/json"},
	}})
	s.Wait(deliveryTime)
}

// putForged is like putInBatch, but n3 gets the message as forge has changed it. forge is given the hash of n3's
// object. It returns the object that n3 has after that message.
func (s *stage) putForged(q sim.Call, forge func(m *wire.ObjectsPut, held causal.Hash)) causal.Object {
	captured := make(chan wire.ObjectsPut, 1)
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		m, isBatch := r.Message.(*wire.ObjectsPut)
		switch {
		case r.From == r.To || (r.From != "n3" && r.To != "n3"):
			return r.Send()
		case isBatch && len(captured) == 0:
			captured <- *m
		}
		return nil, errLost()
	})
	defer s.Intercept(nil)
	s.putInBatch(q)
	if len(captured) == 0 {
		s.Fatalf("the batch was not sent to n3")
	}
	m := <-captured
	read := func() *wire.ReadReply {
		target := wire.Target{Keyspace: q.Keyspace, KeyspaceID: m.KeyspaceID, Key: []byte(q.Key)}
		reply, err := s.Node("n3").Handle(s.Ctx, q.Via, &wire.Read{Target: target, WantObject: true})
		s.Must(err)
		return reply.(*wire.ReadReply)
	}
	m.Entries, m.Successions = slices.Clone(m.Entries), slices.Clone(m.Successions)
	forge(&m, read().Hash)
	s.MustDo(s.Node("n3").Handle(s.Ctx, q.Via, &m))
	o, err := causal.DecodeObject(read().Object)
	s.Must(err)
	return o
}

// requireEqualTrees compares the trees of all nodes, without waiting for anti-entropy.
func (s *stage) requireEqualTrees() {
	roots := func(id string) (all []string) {
		for _, p := range s.Node(id).Partitions() {
			if p.Keyspace == newest {
				all = append(all, fmt.Sprint(p.Partition, p.Sum, p.Count))
			}
		}
		return all
	}
	for _, id := range s.IDs[1:] {
		if got, want := roots(id), roots(s.IDs[0]); len(got) == 0 || !slices.Equal(got, want) {
			s.Fatalf("%s has the trees %v, want %v", id, got, want)
		}
	}
}

// replicaMissesABatch has n3 miss the first value of a key, so the next batch's change of the tree does not apply there.
// n2 gets all values, and must keep its actor.
func replicaMissesABatch(s *stage) {
	s.Wait(10 * time.Second)
	q := sim.Call{Via: "n1", Keyspace: newest, Key: "k", Value: "1"}
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if copiesData(r) || (r.To == "n3" && r.Message.Kind() == wire.KindSuccessors) {
			return nil, errRefused()
		}
		return r.Send()
	})
	s.putInBatch(q)
	s.lose(wire.KindTreeCompare)
	for _, q.Via = range []string{"n1", "n2", "n1", "n2"} {
		q.Value += "0"
		s.putInBatch(q)
	}
	s.requireEqualTrees()
	s.Intercept(nil)
	s.Expect(newest, q.Key, q.Value)
	e, err := s.Node("n1").Requests().Explain(s.Ctx, newest, []byte(q.Key))
	s.Must(err)
	if len(e.Actors) != 2 {
		s.Errorf("two nodes have written as %d actors", len(e.Actors))
	}
}

// wrongHashMeetsSibling tells n3 that a batch has replaced its object, which has a sibling that no other node knows.
func wrongHashMeetsSibling(s *stage) {
	s.Wait(10 * time.Second)
	q := sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "1"}
	q.Token = s.Put(q)
	s.Wait(deliveryTime)
	s.lose(wire.KindApply, wire.KindTreeCompare)
	s.Put(sim.Call{Via: "n3", Keyspace: notes, Key: q.Key, Value: "2", Options: coordinator.Options{W: 1}})
	q.Value = "3"
	s.putForged(q, func(m *wire.ObjectsPut, held causal.Hash) { m.Successions[0].Previous = held })
	s.Expect(notes, q.Key, "2", "3")
}

// successorMeetsAncestor sends n3 a value without a history, as a node would that does not know of the keyspace's
// ancestors. n3 must keep the value that it replaces.
func successorMeetsAncestor(s *stage) {
	s.Wait(10 * time.Second)
	q := sim.Call{Via: "n1", Keyspace: baskets, Key: "k", Value: `{"a":1}`}
	q.Token = s.Put(q)
	s.Wait(deliveryTime)
	q.Value = `{"a":2}`
	stored := s.putForged(q, func(m *wire.ObjectsPut, held causal.Hash) {
		o, err := causal.DecodeObject(m.Entries[0].Object)
		s.Must(err)
		o = o.WithoutHistory()
		m.Entries[0].Object, m.Whole = causal.AppendObject(nil, o), nil
		m.Successions = []record.Succession{{Previous: held, Hash: o.Hash()}}
	})
	if !stored.HasPast() {
		s.Errorf("n3 has dropped the ancestor")
	}
}

// wrongHashIsScrubbed gives n3 a wrong hash, and moves the clocks until all partitions are due for their scrub.
func wrongHashIsScrubbed(s *stage) {
	s.Wait(10 * time.Second)
	q := sim.Call{Via: "n1", Keyspace: newest, Key: "k", Value: "1"}
	s.putForged(q, func(m *wire.ObjectsPut, _ causal.Hash) { m.Successions[0].Hash[0]++ })
	q.Via, q.R = "n3", coordinator.QuorumAll
	s.ExpectNow(q, "1")
	for _, id := range s.IDs {
		s.SetClock(id, 8*24*time.Hour, 0)
	}
	s.Wait(10 * time.Second)
	q.Value = "2"
	s.putInBatch(q)
	s.requireEqualTrees()
	s.Expect(newest, q.Key, "2")
}
