package backup

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/node/causal"
	"dynamo/node/sim"
	"dynamo/node/sim/oracle"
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

// An operation that changes both ends of a large value stores its base as a delta. With format 7, it also has flags.
func TestRestoreOfFormats5And7(t *testing.T) {
	t.Run("5", func(t *testing.T) { testRestoreOfFormat(t, 5) })
	t.Run("7", func(t *testing.T) { testRestoreOfFormat(t, 7) })
}

func testRestoreOfFormat(t *testing.T, format int) {
	withFormatLimits(t, "sum", map[string]int{"n3": format}, func(t *testing.T, f *fixture) {
		document := func(n int) string { return fmt.Sprintf(`{"a":%d,"m":%q,"n":%[1]d}`, n, oracle.Padding(4000)) }
		f.Do("PUT", "/v1/keyspaces/ks/resolver", `{"a":"sum","n":"sum"}`)
		time.Sleep(5 * time.Second) // until all members have the resolver, and have announced their formats
		synctest.Wait()
		f.Set("ks", "k", document(1))
		_, err := f.Client("n1").Apply(t.Context(), "ks", "k", []byte(`{"add":{"a":1,"n":1}}`), client.CallOptions{})
		f.Must(err)
		f.backup()

		postponed := &fixture{t: t, storage: f.storage, Cluster: clustertest.StartWith(t, sim.Options{
			Config: sim.Config(3, partitions), Seed: 3, MaxFormat: map[string]int{"n3": format - 1},
		})}
		_, err = postponed.job().Restore(t.Context(), RestoreOptions{})
		f.expectError(err, fmt.Sprintf(`key "k" needs storage format %d, so nothing was restored`, format))

		other := f.otherCluster(3)
		other.restore(RestoreOptions{})
		other.Expect("ks", values{"k": document(2)})
		other.Set("ks", "k", document(3))
		other.Expect("ks", values{"k": document(3)})
	})
}

func TestRestoreWarnsOnceOfUnsafeRetries(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.CreateKeyspace("other", "siblings")
		f.Set("ks", "k", "1")
		f.Set("other", "k", "1")
		f.backup()

		postponed := &fixture{t: t, storage: f.storage, Cluster: clustertest.StartWith(t, sim.Options{
			Config: sim.Config(3, partitions), Seed: 3, MaxFormat: map[string]int{"n3": 4},
		})}
		for want, o := range []RestoreOptions{{Missing: true}, {Replace: true}} {
			postponed.restore(o)
			if got := strings.Count(postponed.log.String(), "a retried write can replace"); got != want {
				t.Errorf("%+v: %d warnings, want %d", o, got, want)
			}
		}
	})
}
