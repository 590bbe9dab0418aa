package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/status"
)

// awaitSynced polls the probe of a node until it succeeds, and returns its errors.
func awaitSynced(h *Harness, id string, limit time.Duration) (waits string) {
	h.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
		err := h.Node(id).Readiness()
		if err == nil {
			err = h.Node(id).Cluster().CheckSynced(h.Ctx)
		}
		if err == nil {
			return waits
		}
		waits += err.Error() + "\n"
		if time.Now().After(end) {
			h.Fatalf("after %v: %v", limit, err)
		}
	}
}

func putKeys(h *Harness, via string, count int, o coordinator.Options) {
	h.Helper()
	for i := range count {
		h.Put(Call{Via: via, Keyspace: "notes", Key: fmt.Sprint("k", i), Value: "v", Options: o})
	}
}

func unfilledWarning(h *Harness, id string) string {
	for _, w := range h.Node(id).Cluster().Info().Warnings {
		if strings.Contains(w, "unfilled copies") {
			return w
		}
	}
	return ""
}

// Each node in turn gets an empty disk, as soon as the previous one is synced.
func TestSyncedGuardsRollingDiskReplacement(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		const keys = 50
		putKeys(h, "n1", keys, coordinator.Options{W: coordinator.QuorumAll})
		h.Slow(peer.Faults{MinDelay: 300 * time.Millisecond}, "n1", "n2", "n3") // a refill outlasts the start
		for _, id := range []string{"n3", "n2", "n1"} {
			h.Stop(id)
			h.Wipe(id)
			h.Boot(id)
			waits := awaitSynced(h, id, time.Minute)
			if got := h.Node(id).Keys(); got != keys || h.Node(id).Recovering() {
				t.Fatalf("%s is synced with %d of %d keys, after:\n%s", id, got, keys, waits)
			}
		}
		if w := unfilledWarning(h, "n1"); w != "" {
			t.Errorf("unexpected warning: %s", w)
		}
	})
}

func TestSyncedWaitsForRefill(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		putKeys(h, "n1", 10, coordinator.Options{W: coordinator.QuorumAll})
		h.Stop("n3")
		h.Wipe("n3")
		h.SetFree("n3", 1<<20) // too little for replicas
		h.Start("n3")
		time.Sleep(70 * time.Second) // recovery times out
		if err := h.Node("n3").Cluster().CheckSynced(h.Ctx); err == nil || !strings.Contains(err.Error(), "being filled from n1, n2") {
			t.Errorf("got %v, want the refill", err)
		}
		for _, n := range h.Node("n1").Cluster().Health(h.Ctx).Nodes {
			if waits := n.HealthReport != nil && len(n.WaitsFor) > 0; waits != (n.ID == "n3") {
				t.Errorf("%s waits for %q", n.ID, n.WaitsFor)
			}
		}
		assert.OK(t, h.Node("n1").Cluster().CheckSynced(h.Ctx))
		h.SetFree("n3", 1<<40)
		awaitSynced(h, "n3", time.Minute)
	})
}

func TestSyncedWaitsForHints(t *testing.T) {
	simulate(t, newOptions(4, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		awaitSynced(h, "n4", 10*time.Second)
		h.Stop("n4")
		putKeys(h, "n1", 100, coordinator.Options{})
		assert.OK(t, h.Node("n1").Cluster().CheckSynced(h.Ctx))
		h.Slow(peer.Faults{MinDelay: 50 * time.Millisecond}, "n4")
		h.Start("n4")
		if waits := awaitSynced(h, "n4", time.Minute); !strings.Contains(waits, "has hints for it") {
			t.Errorf("the probe did not wait for hints, only for:\n%s", waits)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if n := h.Node(id).Hints(); n > 0 {
				t.Errorf("%s still has %d hints", id, n)
			}
		}
	})
}

// Members that are stopped, paused or have never run do not block the probe, and those that have
// never answered are not reported as reachable.
func TestProbesWhileMembersAreDown(t *testing.T) {
	simulateUnstarted(t, newOptions(3, 0, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		ids := []string{"n1", "n2", "n3"}
		for range 2 { // the first start, and a restart after a crash of all nodes
			for i, id := range ids {
				h.StartWithoutOthers(id)
				awaitSynced(h, id, 10*time.Second)
				if err := h.Node(id).Cluster().(*status.Reporter).CheckQuorum(); (err == nil) != (i > 0) {
					t.Errorf("quorum of %s with %d nodes running: got %v", id, i+1, err)
				}
				for j, m := range h.Node(id).Cluster().Info().Members {
					if m.Reachable != (j <= i) {
						t.Errorf("%s reports %s as reachable: %t", id, m.ID, m.Reachable)
					}
				}
			}
			_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "carts", schema.KeyspaceChange{})
			assert.OK(t, err)
			h.Pause("n3")
			awaitSynced(h, "n1", 10*time.Second)
			h.Resume("n3")
			for _, id := range ids {
				h.Crash(id, 0)
			}
		}
	})
}

// All disks are replaced before any of the new ones is filled.
func TestRefillFromUnfilledCopiesIsReported(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		ids := []string{"n1", "n2", "n3"}
		expect := func(stage, text string) {
			t.Helper()
			time.Sleep(15 * time.Second)
			for _, id := range ids {
				if w := unfilledWarning(h, id); !strings.Contains(w, text) || (text == "" && w != "") {
					t.Errorf("%s: %s warns %q, want %q", stage, id, w, text)
				}
			}
		}
		replace := func(free int64, ids ...string) {
			for _, id := range ids {
				h.Stop(id)
				h.Wipe(id)
				h.SetFree(id, free)
			}
			h.Start(ids...)
		}
		putKeys(h, "n1", 10, coordinator.Options{W: coordinator.QuorumAll})
		replace(1<<40, "n1", "n2")
		expect("one intact copy", "")

		for _, id := range ids {
			replace(1<<20, id) // too little for replicas
		}
		const lost = "16 of 16 partitions were refilled only from unfilled copies"
		expect("no intact copy", lost)
		for _, id := range ids {
			h.Stop(id)
			h.SetFree(id, 1<<40)
		}
		h.StartAll()
		expect("restart", lost)

		assert.OK(t, h.Node("n2").Cluster().AcceptLoss(h.Ctx))
		expect("accepted", "")
		replace(1<<40, "n3")
		expect("later refill", "")
	})
}
