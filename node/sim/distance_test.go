package sim

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
)

// withDistantZones runs f on virtual time, with six nodes in three zones and one spare. After f
// calls addLatency, messages between zones take 40 ms.
func withDistantZones(t *testing.T, f func(t *testing.T, ctx context.Context, c *Cluster, addLatency func())) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		o := Options{Config: Config(7, 64, keyspace("notes", config.PolicySiblings)), Seed: 51, Logger: slog.New(slog.DiscardHandler), Now: time.Now}
		o.Spare = []string{"n7"}
		c := New(o)
		defer func() {
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		}()
		assert.OK(t, c.StartAll(ctx))
		f(t, ctx, c, func() {
			for _, a := range o.Config.Nodes {
				for _, b := range o.Config.Nodes {
					if a.Zone != b.Zone {
						c.Network.SetLink(a.ID, b.ID, peer.Faults{MinDelay: 40 * time.Millisecond, MaxDelay: 41 * time.Millisecond})
					}
				}
			}
		})
	})
}

// writeKeysConcurrently writes n keys from 16 concurrent clients.
func writeKeysConcurrently(t *testing.T, ctx context.Context, c *Cluster, n int) {
	t.Helper()
	var wg sync.WaitGroup
	for w := range 16 {
		wg.Go(func() {
			for i := w; i < n; i += 16 {
				if _, err := write(ctx, c, fmt.Sprint("n", 1+i%6), "notes", fmt.Sprint("k", i), "v", "", coordinator.Options{W: 3}); err != nil {
					t.Errorf("k%d: %v", i, err)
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
	withDistantZones(t, func(t *testing.T, ctx context.Context, c *Cluster, addLatency func()) {
		writeKeysConcurrently(t, ctx, c, keys)
		time.Sleep(time.Minute)
		before := c.Node("n2").Keys()
		assert.OK(t, c.Stop(ctx, "n2"))
		c.Wipe("n2")
		addLatency()
		assert.OK(t, c.Boot(ctx, "n2"))
		began := time.Now()
		for c.Node("n2").Keys() < before {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("after %v: got %d keys, want %d", time.Since(began), c.Node("n2").Keys(), before)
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
	withDistantZones(t, func(t *testing.T, ctx context.Context, c *Cluster, addLatency func()) {
		writeKeysConcurrently(t, ctx, c, keys)
		addLatency()
		assert.OK(t, c.Boot(ctx, "n7"))
		time.Sleep(12 * time.Second)
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n7"), "", false); err != nil {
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
					if _, err := write(ctx, c, fmt.Sprint("n", 1+i%6), "notes", fmt.Sprint("k", i%keys), "w", "", coordinator.Options{}); err != nil {
						t.Errorf("write during the join: %v", err)
						return
					}
				}
			})
		}
		for memberStatuses(c, "n1")["n7"] != "up" {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("after %v the join is still waiting for %+v", time.Since(began), c.Node("n1").Membership().Transfers().Waiting)
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Logf("up after %v with %d copies", time.Since(began), c.Node("n7").Keys())
		if took := time.Since(began); took > bound {
			t.Fatalf("the join took %v, want at most %v", took, bound)
		}
	})
}
