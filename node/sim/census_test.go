package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// Every node reports the cluster-wide key counts, even while a replica is down.
func TestCensus(t *testing.T) {
	inBubble(t, 4, 44, func(t *testing.T, ctx context.Context, c *Cluster) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		want := func(name string, counts schema.KeyspaceCounts, via ...string) {
			t.Helper()
			for _, id := range via {
				if got := c.Node(id).Cluster().Census(ctx)[name]; got != counts {
					t.Errorf("%s via %s: got %+v, want %+v", name, id, got, counts)
				}
			}
		}
		want("notes", schema.KeyspaceCounts{}, "n1", "n4")
		for i := range 30 {
			put(t, ctx, c, "n1", "notes", fmt.Sprint("k", i), "12345", "", all)
			put(t, ctx, c, "n1", "last", fmt.Sprint("k", i), "12345", "", all)
		}
		want("notes", schema.KeyspaceCounts{Keys: 30, Bytes: 150}, "n1", "n4")
		token := get(t, ctx, c, "n2", "notes", "k1", coordinator.Options{}).Token
		if _, err := c.Node("n2").Requests().Write(ctx, coordinator.WriteRequest{Keyspace: "notes", Key: []byte("k1"), Token: token, Value: causal.Value{Deleted: true}, Options: all}); err != nil {
			t.Fatal(err)
		}
		put(t, ctx, c, "n3", "notes", "k2", "67890", "", all)
		put(t, ctx, c, "n3", "last", "k2", "67890", "", all)
		want("notes", schema.KeyspaceCounts{Keys: 29, Bytes: 150, Conflicts: 1}, "n1", "n2", "n3", "n4")
		if got := c.Node("n1").Cluster().Census(ctx)["last"]; got.Keys != 30 || got.Conflicts != 0 {
			t.Errorf("lww keyspace: got %+v, want 30 keys and no conflicts", got)
		}
		assert.OK(t, c.Stop(ctx, "n3"))
		time.Sleep(5 * time.Second)
		want("notes", schema.KeyspaceCounts{Keys: 29, Bytes: 150, Conflicts: 1}, "n1", "n4")
	}, keyspace("notes", config.PolicySiblings), keyspace("last", config.PolicyLWW))
}
