package backup

import (
	"testing"

	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/node/causal"
	"dynamo/node/sim"
)

func TestRestoreOfFormat4(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "plain", "1")
		deferring := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1<<62 | 1}
		for _, node := range []string{"n1", "n2", "n3"} {
			f.plantAs(deferring, node, "deferred", "2")
		}
		f.backup()
		expectActive := func(other *fixture, want int) {
			t.Helper()
			if got := other.Node("n1").Cluster().Info().Format.Active; got != want {
				t.Errorf("format %d is active, want %d", got, want)
			}
		}

		postponed := &fixture{t: t, storage: f.storage, Cluster: clustertest.StartWith(t, sim.Options{
			Config: sim.Config(3, partitions), Seed: 3, MaxFormat: map[string]int{"n3": 3},
		})}
		_, err := postponed.job().Restore(t.Context(), RestoreOptions{})
		f.expectError(err, `key "deferred" needs storage format 4, so nothing was restored`)
		f.expectError(err, "node n3 runs release 0.3 or with --max-format 3")
		expectActive(postponed, 2)
		if _, err := postponed.Node("n1").Keyspaces().Keyspace("ks"); err == nil {
			t.Error("the refused restore created the keyspace")
		}
		postponed.restore(RestoreOptions{Key: "plain"})
		postponed.Expect("ks", values{"plain": "1"})
		expectActive(postponed, 3)

		other := f.otherCluster(3)
		other.restore(RestoreOptions{})
		other.Expect("ks", values{"plain": "1", "deferred": "2"})
		expectActive(other, 4)
	})
}
