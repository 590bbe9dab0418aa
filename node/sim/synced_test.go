package sim

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/internal/requests/status"
	"dynamo/node/peer"
	"dynamo/node/schema"
)

// awaitSynced polls the probe of a node until it succeeds, and returns its errors.
func awaitSynced(t *testing.T, ctx context.Context, c *Cluster, id string, limit time.Duration) (waits string) {
	t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
		err := c.Node(id).Readiness()
		if err == nil {
			err = c.Node(id).Cluster().CheckSynced(ctx)
		}
		if err == nil {
			return waits
		}
		waits += err.Error() + "\n"
		if time.Now().After(end) {
			t.Fatalf("after %v: %v", limit, err)
		}
	}
}

func putKeys(t *testing.T, ctx context.Context, c *Cluster, via string, count int, o coordinator.Options) {
	t.Helper()
	for i := range count {
		put(t, ctx, c, via, "notes", fmt.Sprint("k", i), "v", "", o)
	}
}

func unfilledWarning(c *Cluster, id string) string {
	for _, w := range c.Node(id).Cluster().Info().Warnings {
		if strings.Contains(w, "unfilled copies") {
			return w
		}
	}
	return ""
}

// Each node in turn gets an empty disk, as soon as the previous one is synced.
func TestSyncedGuardsRollingDiskReplacement(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		const keys = 50
		putKeys(t, ctx, c, "n1", keys, coordinator.Options{W: coordinator.QuorumAll})
		c.Slow(peer.Faults{MinDelay: 300 * time.Millisecond}, "n1", "n2", "n3") // a refill outlasts the start
		for _, id := range []string{"n3", "n2", "n1"} {
			requireNoErrors(t, c.Stop(ctx, id))
			c.Wipe(id)
			requireNoErrors(t, c.Boot(ctx, id))
			waits := awaitSynced(t, ctx, c, id, time.Minute)
			if got := c.Node(id).Keys(); got != keys || c.Node(id).Recovering() {
				t.Fatalf("%s is synced with %d of %d keys, after:\n%s", id, got, keys, waits)
			}
		}
		if w := unfilledWarning(c, "n1"); w != "" {
			t.Errorf("unexpected warning: %s", w)
		}
	}, keyspace("notes", config.PolicyLWW))
}

func TestSyncedWaitsForRefill(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		putKeys(t, ctx, c, "n1", 10, coordinator.Options{W: coordinator.QuorumAll})
		requireNoErrors(t, c.Stop(ctx, "n3"))
		c.Wipe("n3")
		c.SetFree("n3", 1<<20) // too little for replicas
		requireNoErrors(t, c.Start(ctx, "n3"))
		time.Sleep(70 * time.Second) // recovery times out
		if err := c.Node("n3").Cluster().CheckSynced(ctx); err == nil || !strings.Contains(err.Error(), "being filled from n1, n2") {
			t.Errorf("got %v, want the refill", err)
		}
		for _, n := range c.Node("n1").Cluster().Health(ctx).Nodes {
			if waits := n.HealthReport != nil && len(n.WaitsFor) > 0; waits != (n.ID == "n3") {
				t.Errorf("%s waits for %q", n.ID, n.WaitsFor)
			}
		}
		requireNoErrors(t, c.Node("n1").Cluster().CheckSynced(ctx))
		c.SetFree("n3", 1<<40)
		awaitSynced(t, ctx, c, "n3", time.Minute)
	}, keyspace("notes", config.PolicyLWW))
}

func TestSyncedWaitsForHints(t *testing.T) {
	inBubble(t, 4, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		awaitSynced(t, ctx, c, "n4", 10*time.Second)
		requireNoErrors(t, c.Stop(ctx, "n4"))
		putKeys(t, ctx, c, "n1", 100, coordinator.Options{})
		requireNoErrors(t, c.Node("n1").Cluster().CheckSynced(ctx))
		c.Slow(peer.Faults{MinDelay: 50 * time.Millisecond}, "n4")
		requireNoErrors(t, c.Start(ctx, "n4"))
		if waits := awaitSynced(t, ctx, c, "n4", time.Minute); !strings.Contains(waits, "has hints for it") {
			t.Errorf("the probe did not wait for hints, only for:\n%s", waits)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if n := c.Node(id).Hints(); n > 0 {
				t.Errorf("%s still has %d hints", id, n)
			}
		}
	}, keyspace("notes", config.PolicyLWW))
}

// Members that are stopped, paused or have never run do not block the probe, and those that have
// never answered are not reported as reachable.
func TestProbesWhileMembersAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := New(Options{Config: Config(3, 16, keyspace("notes", config.PolicyLWW)), Logger: slog.New(slog.DiscardHandler), Now: time.Now})
		defer func() { requireNoErrors(t, c.Close(ctx)) }()
		ids := []string{"n1", "n2", "n3"}
		for range 2 { // the first start, and a restart after a crash of all nodes
			for i, id := range ids {
				requireNoErrors(t, c.Boot(ctx, id))
				awaitSynced(t, ctx, c, id, 10*time.Second)
				if err := c.Node(id).Cluster().(*status.Reporter).CheckQuorum(); (err == nil) != (i > 0) {
					t.Errorf("quorum of %s with %d nodes running: got %v", id, i+1, err)
				}
				for j, m := range c.Node(id).Cluster().Info().Members {
					if m.Reachable != (j <= i) {
						t.Errorf("%s reports %s as reachable: %t", id, m.ID, m.Reachable)
					}
				}
			}
			_, _, err := c.Node("n1").Keyspaces().PutKeyspace(ctx, "carts", schema.KeyspaceChange{})
			requireNoErrors(t, err)
			c.Pause("n3")
			awaitSynced(t, ctx, c, "n1", 10*time.Second)
			c.Resume("n3")
			for _, id := range ids {
				requireNoErrors(t, c.Crash(ctx, id, 0))
			}
		}
	})
}

// All disks are replaced before any of the new ones is filled.
func TestRefillFromUnfilledCopiesIsReported(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		ids := []string{"n1", "n2", "n3"}
		expect := func(stage, text string) {
			t.Helper()
			time.Sleep(15 * time.Second)
			for _, id := range ids {
				if w := unfilledWarning(c, id); !strings.Contains(w, text) || (text == "" && w != "") {
					t.Errorf("%s: %s warns %q, want %q", stage, id, w, text)
				}
			}
		}
		replace := func(free int64, ids ...string) {
			for _, id := range ids {
				requireNoErrors(t, c.Stop(ctx, id))
				c.Wipe(id)
				c.SetFree(id, free)
			}
			for _, id := range ids {
				requireNoErrors(t, c.Start(ctx, id))
			}
		}
		putKeys(t, ctx, c, "n1", 10, coordinator.Options{W: coordinator.QuorumAll})
		replace(1<<40, "n1", "n2")
		expect("one intact copy", "")

		for _, id := range ids {
			replace(1<<20, id) // too little for replicas
		}
		const lost = "16 of 16 partitions were refilled only from unfilled copies"
		expect("no intact copy", lost)
		for _, id := range ids {
			requireNoErrors(t, c.Stop(ctx, id))
			c.SetFree(id, 1<<40)
		}
		requireNoErrors(t, c.StartAll(ctx))
		expect("restart", lost)

		requireNoErrors(t, c.Node("n2").Cluster().AcceptLoss(ctx))
		expect("accepted", "")
		replace(1<<40, "n3")
		expect("later refill", "")
	}, keyspace("notes", config.PolicyLWW))
}
