package drill

import (
	"context"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
	"dynamo/sim"
)

// fullPrimariesAreBypassed fills the disks of a key's primaries one by one, so that fallbacks take their writes.
// All nodes stay up. Reads must find the last write while one primary has it, and be marked once most are full.
func fullPrimariesAreBypassed(s *stage) {
	const primaries = 3
	s.Wait(10 * time.Second)
	key, nodes := s.pickKey(notes, 0)
	write := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte("first")}}
	s.Write(nodes[0], write)
	for i, id := range nodes[:primaries] {
		s.setFree(scarceBytes, id)
		write.Value.Bytes = []byte(id)
		write.Token = s.Get(sim.Call{Via: nodes[primaries-1], Keyspace: notes, Key: key}).Token
		s.Write(id, write)
		s.Wait(time.Minute)
		if i == 0 {
			s.expectEveryRead(key, id, "")
		} else { // with all three full, only the fallbacks have the last write
			s.expectEveryRead(key, nodes[1], partialMark)
		}
	}
	// The two fallbacks have hints for only two primaries, so space on one may not bring the write back.
	s.SetFree(nodes[primaries-1], ampleBytes)
	s.Wait(time.Minute)
	if got := s.Get(sim.Call{Via: nodes[primaries-1], Keyspace: notes, Key: key}); got.Inexact != partialMark {
		s.Errorf("got %q with the mark %q while two primaries are full", got.Newest().Bytes, got.Inexact)
	}
	for _, id := range nodes[:primaries] {
		s.SetFree(id, ampleBytes)
	}
	s.Wait(30 * time.Second)
	s.expectEveryRead(key, string(write.Value.Bytes), "")
}

// fullPrimariesTakeDeletes deletes keys without a context. Each delete must find the value, which two of the
// primaries may have refused.
func fullPrimariesTakeDeletes(s *stage) {
	c := &fullCluster{stage: s}
	c.Wait(10 * time.Second)
	c.setFree(scarceBytes, "n1", "n2")
	c.writeKeys("n3", "", coordinator.Options{})
	for _, key := range c.keys {
		c.Write("n1", coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Deleted: true}})
	}
	c.setFree(ampleBytes, "n1", "n2")
	c.Wait(30 * time.Second)
	for _, key := range c.keys {
		if c.Get(sim.Call{Via: "n3", Keyspace: notes, Key: key}).Found() {
			c.Errorf("%s has a value after its delete", key)
		}
	}
}

// fullPrimariesMissFirstAttempt repeats a put that only fallbacks have stored. The response must not show the value
// that the put has replaced.
func fullPrimariesMissFirstAttempt(s *stage) {
	s.Wait(10 * time.Second)
	key, nodes := s.pickKey(notes, 0)
	put := coordinator.WriteRequest{
		Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte("new")}, IdempotencyKey: "put", ReturnValue: true,
		Token: s.Put(sim.Call{Via: nodes[0], Keyspace: notes, Key: key, Value: "old"}),
	}
	s.setFree(scarceBytes, nodes[:3]...)
	s.Write(nodes[3], put)
	got, err := s.TryWrite(nodes[3], put)
	s.Must(err)
	if !got.Replayed || (!got.Withheld && string(got.Newest().Bytes) != "new") {
		s.Errorf("the retry got %+v", got)
	}
}

// fullPrimaryBesidePausedOne checks that the search for primaries with space does not fail a read that has its quorum.
func fullPrimaryBesidePausedOne(s *stage) {
	s.Wait(10 * time.Second)
	key, nodes := s.pickKey(notes, 0)
	s.setFree(scarceBytes, nodes[0])
	s.Write(nodes[1], coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte(key)}})
	s.Pause(nodes[2])
	defer s.Resume(nodes[2])
	requests := s.Node(nodes[0]).Requests()
	// The listing comes first, because a read tells the failure detector about the paused node.
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(s.Ctx, timeout)
	defer cancel()
	page, err := requests.List(ctx, listing.Request{Keyspace: notes, Limit: 10, Values: true})
	if err != nil || len(page.Entries) != 1 {
		s.Errorf("listing: got %+v, %v", page, err)
	}
	s.ExpectNow(sim.Call{Via: nodes[0], Keyspace: notes, Key: key}, key)
}

// expectEveryRead reads the only key through each node, alone, in a batch and in a listing.
func (s *stage) expectEveryRead(key, value, mark string) {
	for _, via := range s.IDs {
		requests := s.Node(via).Requests()
		page, err := requests.List(s.Ctx, listing.Request{Keyspace: notes, Limit: 10, Values: true})
		s.Must(err)
		if len(page.Entries) != 1 {
			s.Fatalf("%s lists %d keys, want 1", via, len(page.Entries))
		}
		if page.Inexact != mark {
			s.Errorf("the listing of %s has the mark %q, want %q", via, page.Inexact, mark)
		}
		check := func(kind string, got coordinator.Response) {
			if string(got.Newest().Bytes) != value || got.Inexact != mark {
				s.Errorf("%s through %s: got %q with the mark %q, want %q and %q", kind, via, got.Newest().Bytes, got.Inexact, value, mark)
			}
		}
		check("listing", *page.Entries[0].Answer)
		check("read", s.Get(sim.Call{Via: via, Keyspace: notes, Key: key}))
		check("batch", requests.GetMany(s.Ctx, []coordinator.ReadRequest{{Keyspace: notes, Key: []byte(key)}}, coordinator.BatchOptions{})[0].Answer)
	}
}
