package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Every node reports the cluster-wide key counts, even while a replica is down.
func TestCensus(t *testing.T) {
	o := newOptions(4, 44, keyspace("notes", config.PolicySiblings), keyspace("last", config.PolicyLWW))
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		want := func(name string, counts schema.KeyspaceCounts, via ...string) {
			t.Helper()
			for _, id := range via {
				if got := h.Node(id).Cluster().Census(h.Ctx)[name]; got != counts {
					t.Errorf("%s via %s: got %+v, want %+v", name, id, got, counts)
				}
			}
		}
		want("notes", schema.KeyspaceCounts{}, "n1", "n4")
		for i := range 30 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint("k", i), Value: "12345", Options: all})
			h.Put(Call{Via: "n1", Keyspace: "last", Key: fmt.Sprint("k", i), Value: "12345", Options: all})
		}
		want("notes", schema.KeyspaceCounts{Keys: 30, Bytes: 150}, "n1", "n4")
		token := h.Get(Call{Via: "n2", Keyspace: "notes", Key: "k1"}).Token
		if _, err := h.Node("n2").Requests().Write(h.Ctx, coordinator.WriteRequest{Keyspace: "notes", Key: []byte("k1"), Token: token, Value: causal.Value{Deleted: true}, Options: all}); err != nil {
			t.Fatal(err)
		}
		h.Put(Call{Via: "n3", Keyspace: "notes", Key: "k2", Value: "67890", Options: all})
		h.Put(Call{Via: "n3", Keyspace: "last", Key: "k2", Value: "67890", Options: all})
		want("notes", schema.KeyspaceCounts{Keys: 29, Bytes: 150, Conflicts: 1}, "n1", "n2", "n3", "n4")
		if got := h.Node("n1").Cluster().Census(h.Ctx)["last"]; got.Keys != 30 || got.Conflicts != 0 {
			t.Errorf("lww keyspace: got %+v, want 30 keys and no conflicts", got)
		}
		h.Stop("n3")
		time.Sleep(5 * time.Second)
		want("notes", schema.KeyspaceCounts{Keys: 29, Bytes: 150, Conflicts: 1}, "n1", "n4")
	})
}
