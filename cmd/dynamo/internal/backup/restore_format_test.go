package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/sim"
	"dynamo/sim/oracle"
	"dynamo/sim/recorded"
)

func TestRestoreOfRecordedBackups(t *testing.T) {
	for _, name := range recorded.Names() {
		r, err := recorded.Load(name)
		assert.OK(t, err)
		if len(r.Restored) > 0 {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testRestoreOf(t, r) })
			})
		}
	}
}

// recordedStorage returns a copy of the backup of a recording, and advances virtual time to the recording's end.
func recordedStorage(t *testing.T, r *recorded.Recording) storage.Storage {
	dir := t.TempDir()
	for name, content := range r.Files {
		if name, ok := strings.CutPrefix(name, recorded.BackupDir); ok {
			assert.OK(t, os.MkdirAll(filepath.Dir(dir+name), 0o755))
			assert.OK(t, os.WriteFile(dir+name, content, 0o644))
		}
	}
	time.Sleep(time.Until(r.End.Add(time.Minute))) // virtual time starts in the year 2000
	return storage.Dir(dir)
}

func testRestoreOf(t *testing.T, r *recorded.Recording) {
	f := &fixture{t: t, storage: recordedStorage(t, r)}
	f.Cluster = clustertest.Start(t, 1, sim.Config(4, partitions))
	for _, p := range f.points() {
		if !p.Complete() {
			t.Errorf("point %s: %v", p.ID, p.Err)
		}
	}
	f.restore(RestoreOptions{})
	time.Sleep(5 * time.Second) // until all members have the resolvers
	c := recorded.Client{Transport: f.Cluster, Host: func(id string) string { return id }}
	for _, step := range r.Restored {
		if err := c.Send(t.Context(), step); err != nil {
			t.Error(err)
		}
	}
}

func TestRestoreOfDeferredWrite(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "plain", "1")
		deferring := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1<<62 | 1}
		for _, node := range []string{"n1", "n2", "n3"} {
			f.plantAs(deferring, node, "deferred", "2")
		}
		f.backup()

		other := f.otherCluster(3)
		other.restore(RestoreOptions{})
		other.Expect("ks", values{"plain": "1", "deferred": "2"})
	})
}

// An operation that changes both ends of a large value stores its base as a delta.
func TestRestoreOfDelta(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		document := func(n int) string { return fmt.Sprintf(`{"a":%d,"m":%q,"n":%[1]d}`, n, oracle.Padding(4000)) }
		f.Do("PUT", "/v1/keyspaces/ks/resolver", `{"a":"sum","n":"sum"}`)
		time.Sleep(5 * time.Second) // until all members have the resolver
		f.Set("ks", "k", document(1))
		_, err := f.Client("n1").Apply(t.Context(), "ks", "k", []byte(`{"add":{"a":1,"n":1}}`), client.CallOptions{})
		f.Must(err)
		f.backup()

		other := f.otherCluster(3)
		other.restore(RestoreOptions{})
		other.Expect("ks", values{"k": document(2)})
		other.Set("ks", "k", document(3))
		other.Expect("ks", values{"k": document(3)})
	})
}
