package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dynamo/node/causal"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/sim"
	"dynamo/node/sim/history"
	"dynamo/node/sim/oracle"
)

// limitDrills lists the drills for the limits that a node adapts or enforces.
func limitDrills() []Drill {
	return []Drill{
		{"round-trip-rises", history.Adapts, 3, roundTripRises, nil},
		{"quota", history.Quota, 5, quotaIsEnforced, nil},
		{"quota-with-exact-merges", history.Quota, 3, onCounter(withAncestors, quotaWithExactMerges), nil},
	}
}

// roundTripRises makes every round trip longer than the timeout of a probe, without losing a message.
func roundTripRises(s *stage) {
	const oneWay = 350 * time.Millisecond
	create := func(via, key string) error {
		ctx, cancel := context.WithTimeout(s.Ctx, 20*time.Second)
		defer cancel()
		_, err := s.Node(via).Requests().Write(ctx, coordinator.WriteRequest{
			Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte("v")}, IfNoneMatch: true,
		})
		return err
	}
	s.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	for _, via := range s.IDs {
		s.Must(create(via, "before-"+via))
	}

	s.Network.SetFaults(peer.Faults{MinDelay: oneWay, MaxDelay: oneWay + time.Millisecond})
	for _, via := range s.IDs {
		_ = create(via, "during-"+via) // may fail, because the node has yet to notice the change
	}
	s.Wait(10 * time.Second)
	for _, via := range s.IDs {
		if err := create(via, "after-"+via); err != nil {
			s.Errorf("conditional write via %s after the round trip has risen: %v", via, err)
		}
	}
}

func (s *stage) setMaxBytes(via, keyspace string, bytes int64) {
	_, _, err := s.Node(via).Keyspaces().PutKeyspace(s.Ctx, keyspace, schema.KeyspaceChange{MaxBytes: &bytes})
	s.Must(err)
	s.Wait(detectionDelay)
}

// quotaIsEnforced fills the three primaries of a key with that key. The other two nodes stay empty, and must
// not take the refused writes as fallbacks.
func quotaIsEnforced(s *stage) {
	const maxBytes = 10_000
	large := strings.Repeat("x", maxBytes)
	key, nodes := s.pickKey(notes, 0)
	path := "/v1/kv/" + notes + "/" + key + "?w=all"
	expect := func(when, via string, q oracle.Request, status int) oracle.Response {
		q.Path = path
		r := q.Send(s.Ctx, s.Cluster, via)
		isFinalRefusal := r.Code == string(problem.QuotaExceeded) && !r.MaybeStored
		if r.Status != status || (status == http.StatusInsufficientStorage && !isFinalRefusal) {
			s.Errorf("%s: %s via %s: got %v, want %d", when, q.Method, via, r, status)
		}
		return r
	}
	put := oracle.Request{Method: http.MethodPut, Body: []byte("small")}
	expectRefusals := func(when string) {
		for _, via := range nodes {
			expect(when, via, put, http.StatusInsufficientStorage)
		}
	}
	s.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	s.setMaxBytes(nodes[0], notes, maxBytes)

	fill := oracle.Request{Method: http.MethodPut, Body: []byte(large), IdempotencyKey: "fill"}
	expect("below the limit", nodes[0], fill, http.StatusNoContent)
	expectRefusals("beyond the limit")
	expect("retry", nodes[1], fill, http.StatusNoContent)
	expect("condition", nodes[0], oracle.Request{Method: http.MethodPut, Body: put.Body, IfMatch: "*"}, http.StatusInsufficientStorage)
	for _, via := range []string{nodes[0], nodes[4]} {
		request := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: put.Body}}
		if r := s.Node(via).Requests().WriteMany(s.Ctx, []coordinator.WriteRequest{request})[0]; !r.Alone && r.Err == nil {
			s.Errorf("a batch via %s has stored a value beyond the limit", via)
		}
	}
	s.Put(sim.Call{Via: nodes[0], Keyspace: buffered, Key: key, Value: large})

	s.Stop(nodes[:3]...)
	s.Start(nodes[:3]...)
	s.Wait(detectionDelay)
	expectRefusals("after a restart")
	s.Expect(notes, key, large)

	expect("delete", nodes[4], oracle.Request{Method: http.MethodDelete}, http.StatusNoContent)
	s.Converge()
	expect("after the delete", nodes[0], oracle.Request{Method: http.MethodPut, Body: []byte(large), TTL: "10"}, http.StatusNoContent)
	expectRefusals("before the expiry")
	s.Wait(30 * time.Second)
	expect("after the expiry", nodes[0], put, http.StatusNoContent)

	// A replica takes missed writes although it is beyond the limit.
	s.setMaxBytes(nodes[0], notes, 0)
	seen := s.Get(sim.Call{Via: nodes[0], Keyspace: notes, Key: key}).Token
	s.Put(sim.Call{Via: nodes[0], Keyspace: notes, Key: key, Value: large, Token: seen})
	s.Converge()
	s.Stop(nodes[2])
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: nodes[0], Keyspace: notes, Key: key, Value: "missed"})
	s.setMaxBytes(nodes[0], notes, maxBytes)
	s.Expect(notes, key, large, "missed")
}

// quotaWithExactMerges tries each path of an exact write beyond the limit: direct, through the queue, as an
// operation and with a condition.
func quotaWithExactMerges(c *counter) {
	const refused = http.StatusInsufficientStorage
	first := c.put(0, "", 1)
	second := c.put(0, first, 2)
	c.send(0, incrementRequest("client/1"), http.StatusNoContent)
	latest := c.get(0, 3)
	c.put(0, latest, 4)
	c.setMaxBytes(c.nodes[0], oracle.Keyspace, 1)

	for via := range c.nodes {
		c.send(via, putRequest(latest, 4), http.StatusNoContent) // retries
		c.send(via, incrementRequest("client/1"), http.StatusNoContent)
		c.send(via, putRequest(c.get(via, 4), 10), refused)
		c.send(via, putRequest(second, 10), refused)
		c.send(via, incrementRequest(fmt.Sprint("other/", via+1)), refused)
		conditional := putRequest("", 10)
		conditional.IfMatch = "*"
		c.send(via, conditional, refused)
	}

	// Concurrent versions make the key busy, so that puts go through its queue.
	c.setMaxBytes(c.nodes[0], oracle.Keyspace, 0)
	shared := c.get(0, 4)
	const writers = 20
	for i := range writers {
		q := putRequest(shared, 5)
		q.IdempotencyKey = fmt.Sprint("writer-", i)
		c.send(0, q, http.StatusNoContent)
	}
	c.setMaxBytes(c.nodes[0], oracle.Keyspace, 1)
	c.send(0, putRequest(shared, 10), refused)
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: c.get(0, 4+writers)}, http.StatusNoContent)
	c.get(1, 0)
}
