package sim

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

// distantOptions describes six nodes in three zones, and one spare.
func distantOptions() Options {
	o := newOptions(7, 51, keyspace("notes", config.PolicySiblings))
	o.Config.Partitions = 64
	o.Spare = []string{"n7"}
	return o
}

// addLatency makes messages between zones take 40 ms.
func addLatency(h *Harness) {
	for _, a := range h.opts.Config.Nodes {
		for _, b := range h.opts.Config.Nodes {
			if a.Zone != b.Zone {
				h.Network.SetLink(a.ID, b.ID, peer.Faults{MinDelay: 40 * time.Millisecond, MaxDelay: 41 * time.Millisecond})
			}
		}
	}
}

// writeKeysConcurrently writes n keys from 16 concurrent clients.
func writeKeysConcurrently(h *Harness, n int) {
	h.Helper()
	var wg sync.WaitGroup
	for w := range 16 {
		wg.Go(func() {
			for i := w; i < n; i += 16 {
				if _, err := h.TryPut(Call{Via: fmt.Sprint("n", 1+i%6), Keyspace: "notes", Key: fmt.Sprint("k", i), Value: "v", Options: coordinator.Options{W: 3}}); err != nil {
					h.Errorf("k%d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// A wiped node restores its replicas quickly over links with 40 ms of latency.
func TestRefillWithHighLatency(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	const keys, bound = 4000, 5 * time.Second
	simulate(t, distantOptions(), func(t *testing.T, h *Harness) {
		writeKeysConcurrently(h, keys)
		time.Sleep(time.Minute)
		before := h.Node("n2").Keys()
		h.Stop("n2")
		h.Wipe("n2")
		addLatency(h)
		h.Boot("n2")
		began := time.Now()
		for h.Node("n2").Keys() < before {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("after %v: got %d keys, want %d", time.Since(began), h.Node("n2").Keys(), before)
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Logf("%d copies in %v", before, time.Since(began))
		if took := time.Since(began); took > bound {
			t.Fatalf("restoring %d keys took %v, want at most %v", before, took, bound)
		}
	})
}

// A running spare becomes a full member soon after the join command, despite ongoing writes.
func TestJoinWithHighLatency(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	const keys, bound = 4000, 15 * time.Second
	simulate(t, distantOptions(), func(t *testing.T, h *Harness) {
		writeKeysConcurrently(h, keys)
		addLatency(h)
		h.Boot("n7")
		time.Sleep(12 * time.Second)
		if _, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n7"), "", false); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		stop := make(chan struct{})
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(stop)
		for w := range 4 {
			wg.Go(func() {
				for i := w; ; i += 4 {
					select {
					case <-stop:
						return
					case <-time.After(20 * time.Millisecond):
					}
					if _, err := h.TryPut(Call{Via: fmt.Sprint("n", 1+i%6), Keyspace: "notes", Key: fmt.Sprint("k", i%keys), Value: "w"}); err != nil {
						t.Errorf("write during the join: %v", err)
						return
					}
				}
			})
		}
		for memberStatuses(h, "n1")["n7"] != "up" {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("after %v the join is still waiting for %+v", time.Since(began), h.Node("n1").Membership().Transfers().Waiting)
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Logf("up after %v with %d copies", time.Since(began), h.Node("n7").Keys())
		if took := time.Since(began); took > bound {
			t.Fatalf("the join took %v, want at most %v", took, bound)
		}
	})
}

// A search for a version that no log has must not ask one distant node after the other.
func TestSearchForMissingVersionIsConcurrent(t *testing.T) {
	simulate(t, newOptions(9, 52, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		const roundTrip = 100 * time.Millisecond
		for _, n := range h.opts.Config.Nodes[1:] {
			h.Network.SetLink("n1", n.ID, peer.Faults{MinDelay: roundTrip, MaxDelay: roundTrip})
		}
		log := h.Node("n1").Requests().History(h.Ctx, "notes", []byte("k"))
		missing := causal.DotsOf(causal.Dot{Counter: 1})

		start := time.Now()
		if found := log.Versions(missing); len(found) > 0 || log.Incomplete() {
			t.Errorf("found %v, incomplete: %t; want nothing from all nodes", found, log.Incomplete())
		}
		if took := time.Since(start); took >= 3*roundTrip {
			t.Errorf("the search took %v, want two round trips of %v", took, roundTrip)
		}
	})
}

// An operation takes several round trips. The node that has forwarded it must not suspect the key's queue
// meanwhile, because later operations would then start a second queue, whose result needs a long merge.
func TestDistantQueueIsNotSuspected(t *testing.T) {
	simulate(t, newOptions(5, 53, builtinKeyspace("cart", true)), func(t *testing.T, h *Harness) {
		const delay = 100 * time.Millisecond
		for _, a := range h.IDs {
			for _, b := range h.IDs {
				if a != b {
					h.Network.SetLink(a, b, peer.Faults{MinDelay: delay, MaxDelay: delay})
				}
			}
		}
		// The nodes learn their distances from requests, and need time to forget the earlier ones.
		for range 10 {
			time.Sleep(15 * time.Second)
			for _, id := range h.IDs {
				_, _ = h.TryGet(Call{Via: id, Keyspace: "ks", Key: "k", Options: coordinator.Options{R: coordinator.QuorumAll}})
			}
		}
		time.Sleep(time.Second)

		var clients sync.WaitGroup
		for i := range 40 {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * 10 * time.Millisecond)
				add := coordinator.WriteRequest{Operation: true, Value: causal.Value{Bytes: []byte(`{"add":{"tea":1}}`)}}
				if err := send(h, h.IDs[i%len(h.IDs)], add); err != nil {
					t.Errorf("operation %d: %v", i, err)
				}
			})
		}
		clients.Wait()
		key, err := h.Node("n1").Requests().ReadSnapshot(h.Ctx, coordinator.ReadRequest{Keyspace: "ks", Key: []byte("k")})
		h.Must(err)
		if len(key.Object.Context) != 1 {
			t.Errorf("the key has the writers %v, want one", key.Object.Context)
		}
	})
}

// A search that has found its versions must not wait for the answers of more distant nodes.
func TestSearchEndsWithFirstHolder(t *testing.T) {
	notes := keyspace("notes", config.PolicySiblings)
	notes.Ancestors = true
	o := newOptions(9, 53, notes)
	o.Interceptable = true
	simulate(t, o, func(t *testing.T, h *Harness) {
		const roundTrip = 100 * time.Millisecond
		at, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		h.Must(err)
		primary, holder, via := at.PreferenceList[0], at.PreferenceList[5], at.PreferenceList[6]
		for _, value := range []string{"a", "b"} {
			h.Put(Call{Via: primary, Keyspace: "notes", Key: "k", Value: value})
		}
		dots := h.Get(Call{Via: primary, Keyspace: "notes", Key: "k"}).Dots[0]
		h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
			switch {
			case r.Message.Kind() != wire.KindHistory:
				return r.Send()
			case r.To == holder:
				return h.Node(primary).Handle(h.Ctx, r.From, r.Message)
			}
			time.Sleep(roundTrip)
			return &wire.HistoryReply{}, nil
		})

		start := time.Now()
		if found := h.Node(via).Requests().History(h.Ctx, "notes", []byte("k")).Versions(dots); len(found) != 1 {
			t.Errorf("found %v, want one version", found)
		}
		if took := time.Since(start); took >= 2*roundTrip {
			t.Errorf("the search took %v, want one round trip of %v to the nearest primary", took, roundTrip)
		}
	})
}
