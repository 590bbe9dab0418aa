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
func (c formatCluster) storeFormat4(id string) {
	c.t.Helper()
	catalog, err := c.Node(id).Backups().Catalog(c.t.Context())
	assert.OK(c.t, err)
	deferring := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1<<62 | 1}
	o, _ := causal.Object{}.Put(nil, deferring, causal.Value{Bytes: []byte("v")})
	_, err = c.Node(id).Handle(c.t.Context(), id, &wire.ObjectsPut{
		KeyspaceID: catalog.Keyspaces[0].ID, Generation: 1 << 55,
		Entries: []wire.ListEntry{{Key: []byte("deferred"), Object: causal.AppendObject(nil, o)}},
	})
	assert.OK(c.t, err)
}

func TestFormat4Availability(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		wantReason := func(id, want string) {
			t.Helper()
			if got := c.Node(id).Cluster().Info().Format.Reason; !strings.Contains(got, want) {
				t.Errorf("%s: got the reason %q, want %q", id, got, want)
			}
		}
		c.run(4, "n1", "n2", "n3")
		c.wantFormat(2, 4, "n1", "n2", "n3")
		c.run(2, "n3")
		c.wantFormat(2, 2, "n1", "n2", "n3")
		wantReason("n1", "format 3 is not available: node n3 runs with --max-format 2")
		c.run(3, "n3")
		c.wantFormat(2, 3, "n1", "n2", "n3")
		wantReason("n1", "format 4 is not available: node n3 runs release 0.3 or with --max-format 3")
		wantReason("n3", "format 4 is not available: node n3 runs with --max-format 3")

		// Format 3 does not activate format 4.
		c.run(4, "n3")
		assert.OK(c.t, c.activate("n1"))
		time.Sleep(5 * time.Second)
		c.wantFormat(3, 4, "n1", "n2", "n3")
		c.run(3, "n3")
		c.wantFormat(3, 3, "n1", "n2", "n3")

		// A replaced disk no longer counts, although a format is already active.
		assert.OK(c.t, c.Stop(t.Context(), "n3"))
		c.Wipe("n3")
		c.run(4, "n3")
		c.wantFormat(3, 4, "n1", "n2", "n3")
	})
}

func TestFormat4ActivationDuringPartition(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(3, "n1", "n2", "n3")
		c.run(4, "n1", "n2", "n3")
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		assert.OK(c.t, c.Crash(t.Context(), "n1", 0))
		c.run(4, "n1")
		c.wantFormat(2, 4, "n1")
		c.storeFormat4("n1")
		c.wantFormat(4, 4, "n1")
		c.wantFormat(2, 4, "n2", "n3")

		assert.OK(c.t, c.Crash(t.Context(), "n1", 0))
		c.opts.MaxFormat["n1"] = 3
		if err := c.Boot(t.Context(), "n1"); err == nil || !strings.Contains(err.Error(), "format 4, but node n1 runs with --max-format 3") {
			t.Fatalf("start with format 3 after activation: got %v, want an error about the flag", err)
		}
		c.run(4, "n1")
		assert.OK(c.t, c.activate("n2"))
		c.Heal()
		time.Sleep(5 * time.Second)
		c.wantFormat(4, 4, "n1", "n2", "n3")
	})
}

func TestNodeDowngradedDuringActivationOfFormat4(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(4, "n1", "n2", "n3")
		assert.OK(c.t, c.activate("n1"))
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		c.run(3, "n3")
		c.storeFormat4("n1")
		c.Heal()
		time.Sleep(20 * time.Second)
		c.wantFormat(4, 4, "n1", "n2")
		c.wantFormat(3, 3, "n3")
		put(t, t.Context(), c.Cluster, "n2", "default", "k", "v", "", coordinator.Options{})
		_, err := write(t.Context(), c.Cluster, "n3", "default", "k", "v", "", coordinator.Options{W: 1})
		if !isCode(err, problem.NotReady) || !strings.Contains(err.Error(), "storage format 4") {
			t.Errorf("write via n3: got %v, want not_ready because of format 4", err)
		}
		c.run(4, "n3")
		c.wantFormat(4, 4, "n3")
		time.Sleep(5 * time.Second)
		put(t, t.Context(), c.Cluster, "n2", "default", "k", "v", "", writeAll())
	})
}
