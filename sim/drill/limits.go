package drill

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// limitDrills lists the drills for the limits that a node adapts or enforces.
func limitDrills() []Drill {
	return []Drill{
		{"round-trip-rises", history.Adapts, 3, roundTripRises, nil},
		{"quota", history.Quota, 5, quotaIsEnforced, nil},
		{"signed-tokens-leave-a-reserve", history.Quota, 5, signedTokensLeaveReserve, withIssuer},
		{"quota-with-exact-merges", history.Quota, 3, onCounter(withAncestors, quotaWithExactMerges), nil},
		{"quota-counts-deleted-values", history.Quota, 3, onCounter(withAncestors, quotaCountsDeletedValues), withTinyLog},
		{"quota-takes-smaller-values", history.Quota, 3, onCounter(withAncestors, quotaTakesSmallerChanges), withLongContexts},
		{"quota-takes-smaller-values-lww", history.Quota, 3, onCounter(withAncestors, inKeyspace("lww", quotaTakesSmallerValues)), withLongContexts},
		{"quota-takes-smaller-values-siblings", history.Quota, 3, onCounter(withAncestors, inKeyspace("siblings", quotaTakesSmallerValues)), withLongContexts},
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
	expect("condition", nodes[0], oracle.Request{Method: http.MethodPut, Body: []byte(large + "x"), IfMatch: "*"}, http.StatusInsufficientStorage)
	for _, via := range []string{nodes[0], nodes[4]} {
		request := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: put.Body}}
		if r := s.Node(via).Requests().WriteMany(s.Ctx, []coordinator.WriteRequest{request}, coordinator.BatchOptions{})[0]; !r.Alone && r.Err == nil {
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

func withIssuer(o *sim.Options) {
	o.Config.Issuers = []config.Issuer{{Name: "app", Keys: []string{strings.Repeat("k", 32)}}}
}

// signedTokensLeaveReserve fills the disk of a key's last primary, which coordinates few of its writes. The watermark
// is 5 % of its 1 GiB.
func signedTokensLeaveReserve(s *stage) {
	key, nodes := s.pickKey(notes, 0)
	s.Put(sim.Call{Via: nodes[0], Keyspace: notes, Key: key, Value: "value"})
	expect := func(when string, isSigned bool, v causal.Value, wantsRefusal bool) {
		s.Wait(3 * time.Second) // the node reports its disk
		for _, via := range nodes {
			req := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: v, IsSigned: isSigned}
			req.Token = s.Get(sim.Call{Via: via, Keyspace: notes, Key: key}).Token
			_, err := s.TryWrite(via, req)
			e, _ := errors.AsType[*problem.Error](err)
			if isRefused := e != nil && e.Code == problem.QuotaExceeded; isRefused != wantsRefusal || (err != nil && !isRefused) {
				s.Errorf("%s: a write of %q via %s: got %v, want a refusal: %t", when, v.Bytes, via, err, wantsRefusal)
			}
		}
	}
	value := func(text string) causal.Value { return causal.Value{Bytes: []byte(text)} }

	s.SetFree(nodes[2], 200<<20)
	expect("within the reserve", true, value("larger value"), true)
	expect("within the reserve", true, value("equal"), false)
	s.SetFree(nodes[2], 100<<20)
	expect("at its end", true, value("tiny"), true)
	expect("another token", false, value("larger value"), false)
	expect("a delete", true, causal.Value{Deleted: true}, false)
	s.SetFree(nodes[2], 400<<20)
	expect("with space", true, value("larger value"), false)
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
		c.send(via, oracle.Request{Method: http.MethodPost, Body: []byte(`{"add":{"count":10}}`)}, refused)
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
	c.send(0, putRequest(shared, 100), refused)
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: c.get(0, 4+writers)}, http.StatusNoContent)
	c.get(1, 0)
}

func withTinyLog(o *sim.Options) {
	withLongContexts(o)
	o.Config.Limits.HistoryBytes = 1
}

// quotaCountsDeletedValues stores and deletes values, which their tombstones keep as ancestors. Deletes make
// room until the tombstones have used up their allowance, which is max_bytes here.
func quotaCountsDeletedValues(c *counter) {
	const (
		accepted = http.StatusNoContent
		refused  = http.StatusInsufficientStorage
	)
	large := fmt.Sprintf(`{"count":1,"text":%q}`, strings.Repeat("x", 11_000))
	key := func(i int) *counter { return &counter{c.stage, c.nodes, fmt.Sprint(c.path, "-", i), c.query} }
	put := func(i, status int) {
		key(i).send(0, oracle.Request{Method: http.MethodPut, Body: []byte(large)}, status)
	}
	remove := func(i int) {
		key(i).send(0, oracle.Request{Method: http.MethodDelete, Context: key(i).get(0, 1)}, accepted)
	}
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	c.setMaxBytes(c.nodes[0], oracle.Keyspace, 10_000)

	put(1, accepted)
	put(2, refused)
	remove(1)
	put(2, accepted)
	remove(2)
	put(3, refused)

	c.Stop(c.nodes...)
	c.Start(c.nodes...)
	c.Wait(detectionDelay)
	put(3, refused)

	key(1).purge("", "")
	c.Converge()
	put(3, accepted)
}

// quotaTakesSmallerValues sends puts, conditions, batch lines and reverts beyond the limit. The size of a
// counter is its number of digits. It ends at 500.
func quotaTakesSmallerValues(c *counter) {
	const refused = http.StatusInsufficientStorage
	keyspace := path.Base(path.Dir(c.path))
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	token := c.put(0, c.get(0, 0), 500)
	small := c.mark()
	c.put(0, token, 1_000_000)
	large := c.mark()
	c.setMaxBytes(c.nodes[0], keyspace, 1)

	c.request(0, http.MethodPut, c.path+"-new", "", refused)
	c.send(0, putRequest(c.get(0, 1_000_000), 10_000_000), refused)
	c.put(1, c.get(1, 1_000_000), 2_000_000)
	c.put(2, c.get(2, 2_000_000), 100_000)
	conditional := putRequest("", 10_000)
	conditional.IfMatch = "*"
	c.send(1, conditional, http.StatusNoContent)

	for _, count := range []int{100_000, 1000} { // the first line is refused
		line := fmt.Sprintf(`{"op":"put","key":%q,"context":%q,"content_type":"application/json","value_base64":%q}`,
			path.Base(c.path), c.get(0, 10_000), base64.StdEncoding.EncodeToString(putRequest("", count).Body))
		batch := oracle.Request{Method: http.MethodPost, Path: path.Dir(c.path) + c.query, ContentType: "application/x-ndjson", Body: []byte(line)}
		batch.Send(c.Ctx, c.Cluster, c.nodes[0])
	}
	c.get(0, 1000)

	c.request(0, http.MethodPost, c.historyPath()+"?revert_to="+large, "", refused)
	c.correct(0, "w=all&revert_to="+small, schema.CorrectionChanged)
	c.get(1, 500)
}

// quotaTakesSmallerChanges adds operations and concurrent puts, which are judged by their merged result.
func quotaTakesSmallerChanges(c *counter) {
	quotaTakesSmallerValues(c)
	first, second := c.get(0, 500), c.get(1, 500)
	c.send(0, incrementRequest("client/1"), http.StatusNoContent)
	c.put(1, first, 900)
	c.send(2, putRequest(second, 900), http.StatusInsufficientStorage) // would make 1301
	c.get(0, 901)
}
