package sim

import (
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

// During a partition, one client removes the apples from a cart and another adds bread. The removal
// survives the merge only if the keyspace keeps ancestors.
func TestRemovedItemStaysRemoved(t *testing.T) {
	withAncestors := keyspace("carts", config.PolicyResolver)
	withAncestors.Ancestors = true
	withoutAncestors := keyspace("old", config.PolicyResolver)
	simulate(t, newOptions(3, 1, withAncestors, withoutAncestors), func(t *testing.T, h *Harness) {
		one := coordinator.Options{R: 1, W: 1}
		time.Sleep(5 * time.Second) // until all members have announced support for ancestors
		for ks, want := range map[string]string{"carts": `{"items":{"bread":1,"milk":1}}`, "old": `{"items":{"apples":2,"bread":1,"milk":1}}`} {
			first := h.Put(Call{Via: "n1", Keyspace: ks, Key: "alice", Value: `{"items":{"apples":2,"milk":1}}`, Options: writeAll()})
			h.Cut([]string{"n2"}, []string{"n1", "n3"})
			h.Put(Call{Via: "n2", Keyspace: ks, Key: "alice", Value: `{"items":{"milk":1}}`, Token: first, Options: one})
			h.Put(Call{Via: "n3", Keyspace: ks, Key: "alice", Value: `{"items":{"apples":2,"bread":1,"milk":1}}`, Token: first, Options: one})
			h.Heal()
			time.Sleep(10 * time.Second)
			for _, id := range []string{"n1", "n2", "n3"} {
				if a := h.Get(Call{Via: id, Keyspace: ks, Key: "alice"}); a.Value == nil || string(a.Value.Bytes) != want || a.Count != 2 {
					t.Errorf("%s via %s: got %+v, want %s", ks, id, a, want)
				}
			}
			e, err := h.Node("n1").Requests().Explain(h.Ctx, ks, []byte("alice"))
			assert.OK(t, err)
			if past := len(e.Replicas[0].Past); (past != 1 && ks == "carts") || (past != 0 && ks == "old") {
				t.Errorf("explain shows %d past versions of %s", past, ks)
			}
		}
	})
}
