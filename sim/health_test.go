package sim

import (
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
)

// Neither a paused nor a stopped member delays the health report by more than a second.
func TestClusterHealth(t *testing.T) {
	simulate(t, newOptions(5, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		report := func() map[string]schema.NodeHealth {
			t.Helper()
			start := time.Now()
			health := h.Node("n1").Cluster().Health(h.Ctx)
			if took := time.Since(start); took > 1100*time.Millisecond {
				t.Errorf("the report took %s, want at most 1.1s", took)
			}
			out := make(map[string]schema.NodeHealth)
			for _, n := range health.Nodes {
				out[n.ID] = n
			}
			if len(out) != 5 {
				t.Fatalf("got %d nodes, want 5: %+v", len(out), health)
			}
			return out
		}
		for id, n := range report() {
			if !n.Reachable || n.Error != "" || n.HealthReport == nil || !n.Ready || n.Disk.DataBytes == 0 || len(n.Hints) > 0 {
				t.Errorf("%s: got %+v, want healthy", id, n)
			}
		}
		h.Pause("n3")
		h.Stop("n2")
		for range 20 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: time.Now().String(), Value: "v"})
		}
		now := report()
		for _, id := range []string{"n2", "n3"} {
			if n := now[id]; n.Reachable || n.Error == "" || n.HealthReport != nil {
				t.Errorf("%s: got %+v, want unreachable", id, n)
			}
		}
		hints := 0
		for _, id := range []string{"n1", "n4", "n5"} {
			if n := now[id]; n.HealthReport == nil {
				t.Errorf("%s: got %+v, want a health report", id, n)
			} else {
				hints += len(n.Hints)
			}
		}
		if hints == 0 {
			t.Error("no node reports hints for the unreachable members")
		}
		h.Resume("n3")
	})
}
