package sim

import (
	"context"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
)

// During a partition, one client removes the apples from a cart and another adds bread. The removal
// survives the merge only if the keyspace keeps ancestors.
func TestRemovedItemStaysRemoved(t *testing.T) {
	withAncestors := keyspace("carts", config.PolicyResolver)
	withAncestors.Ancestors = true
	withoutAncestors := keyspace("old", config.PolicyResolver)
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		one := coordinator.Options{R: 1, W: 1}
		time.Sleep(5 * time.Second) // until all members have announced support for ancestors
		for ks, want := range map[string]string{"carts": `{"items":{"bread":1,"milk":1}}`, "old": `{"items":{"apples":2,"bread":1,"milk":1}}`} {
			first := put(t, ctx, c, "n1", ks, "alice", `{"items":{"apples":2,"milk":1}}`, "", coordinator.Options{W: coordinator.QuorumAll})
			c.Cut([]string{"n2"}, []string{"n1", "n3"})
			put(t, ctx, c, "n2", ks, "alice", `{"items":{"milk":1}}`, first, one)
			put(t, ctx, c, "n3", ks, "alice", `{"items":{"apples":2,"bread":1,"milk":1}}`, first, one)
			c.Heal()
			time.Sleep(10 * time.Second)
			for _, id := range []string{"n1", "n2", "n3"} {
				if a := get(t, ctx, c, id, ks, "alice", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != want || a.Count != 2 {
					t.Errorf("%s via %s: got %+v, want %s", ks, id, a, want)
				}
			}
			e, err := c.Node("n1").Requests().Explain(ctx, ks, []byte("alice"))
			assert.OK(t, err)
			if past := len(e.Replicas[0].Past); (past != 1 && ks == "carts") || (past != 0 && ks == "old") {
				t.Errorf("explain shows %d past versions of %s", past, ks)
			}
		}
	}, withAncestors, withoutAncestors)
}
