package sim

import (
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// storeFormat4 gives one replica an object of format 4.
func storeFormat4(h *Harness, id string) {
	h.Helper()
	catalog, err := h.Node(id).Backups().Catalog(h.Ctx)
	h.Must(err)
	deferring := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1<<62 | 1}
	o, _ := causal.Object{}.Put(nil, deferring, causal.Value{Bytes: []byte("v")})
	_, err = h.Node(id).Handle(h.Ctx, id, &wire.ObjectsPut{
		KeyspaceID: catalog.Keyspaces[0].ID, Generation: 1 << 55,
		Entries: []wire.ListEntry{{Key: []byte("deferred"), Object: causal.AppendObject(nil, o)}},
	})
	h.Must(err)
}

func TestFormat4Availability(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		wantReason := func(id, want string) {
			t.Helper()
			if got := h.Node(id).Cluster().Info().Format.Reason; !strings.Contains(got, want) {
				t.Errorf("%s: got the reason %q, want %q", id, got, want)
			}
		}
		runWithFormat(h, 4, "n1", "n2", "n3")
		wantFormat(h, 2, 4, "n1", "n2", "n3")
		runWithFormat(h, 2, "n3")
		wantFormat(h, 2, 2, "n1", "n2", "n3")
		wantReason("n1", "format 3 is not available: node n3 runs with --max-format 2")
		runWithFormat(h, 3, "n3")
		wantFormat(h, 2, 3, "n1", "n2", "n3")
		wantReason("n1", "format 4 is not available: node n3 runs release 0.3 or with --max-format 3")
		wantReason("n3", "format 4 is not available: node n3 runs with --max-format 3")

		// Format 3 does not activate format 4.
		runWithFormat(h, 4, "n3")
		assert.OK(t, activateFormat3(h, "n1"))
		time.Sleep(5 * time.Second)
		wantFormat(h, 3, 4, "n1", "n2", "n3")
		runWithFormat(h, 3, "n3")
		wantFormat(h, 3, 3, "n1", "n2", "n3")

		// A replaced disk no longer counts, although a format is already active.
		h.Stop("n3")
		h.Wipe("n3")
		runWithFormat(h, 4, "n3")
		wantFormat(h, 3, 4, "n1", "n2", "n3")
	})
}

func TestFormat4ActivationDuringPartition(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 3, "n1", "n2", "n3")
		runWithFormat(h, 4, "n1", "n2", "n3")
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		h.Crash("n1", 0)
		runWithFormat(h, 4, "n1")
		wantFormat(h, 2, 4, "n1")
		storeFormat4(h, "n1")
		wantFormat(h, 4, 4, "n1")
		wantFormat(h, 2, 4, "n2", "n3")

		h.Crash("n1", 0)
		h.opts.MaxFormat["n1"] = 3
		if err := h.Cluster.Boot(h.Ctx, "n1"); err == nil || !strings.Contains(err.Error(), "format 4, but node n1 runs with --max-format 3") {
			t.Fatalf("start with format 3 after activation: got %v, want an error about the flag", err)
		}
		runWithFormat(h, 4, "n1")
		assert.OK(t, activateFormat3(h, "n2"))
		h.Heal()
		time.Sleep(5 * time.Second)
		wantFormat(h, 4, 4, "n1", "n2", "n3")
	})
}

func TestNodeDowngradedDuringActivationOfFormat4(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 4, "n1", "n2", "n3")
		assert.OK(t, activateFormat3(h, "n1"))
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		runWithFormat(h, 3, "n3")
		storeFormat4(h, "n1")
		h.Heal()
		time.Sleep(20 * time.Second)
		wantFormat(h, 4, 4, "n1", "n2")
		wantFormat(h, 3, 3, "n3")
		h.Put(Call{Via: "n2", Keyspace: "default", Key: "k", Value: "v"})
		_, err := h.TryPut(Call{Via: "n3", Keyspace: "default", Key: "k", Value: "v", Options: coordinator.Options{W: 1}})
		if !isCode(err, problem.NotReady) || !strings.Contains(err.Error(), "storage format 4") {
			t.Errorf("write via n3: got %v, want not_ready because of format 4", err)
		}
		runWithFormat(h, 4, "n3")
		wantFormat(h, 4, 4, "n3")
		time.Sleep(5 * time.Second)
		h.Put(Call{Via: "n2", Keyspace: "default", Key: "k", Value: "v", Options: writeAll()})
	})
}
