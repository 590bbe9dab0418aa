package sim

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

// This follows figure 3 of the Dynamo paper: two clients on different sides of a partition replace
// the same version, and a third client replaces both results.
func TestExplainListsReplacedVersions(t *testing.T) {
	const key = "k\xff"
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		one := coordinator.Options{R: 1, W: 1}
		var dots map[string]bool // dots of the versions in the last explanation
		explain := func() map[string]string {
			t.Helper()
			time.Sleep(5 * time.Second)
			e, err := h.Node("n1").Requests().Explain(h.Ctx, "notes", []byte(key))
			assert.OK(t, err)
			if e.Key != "" || string(e.KeyBase64) != key {
				t.Errorf("got key %q and key_base64 %q, want only key_base64 %q", e.Key, e.KeyBase64, key)
			}
			out := make(map[string]string)
			dots = make(map[string]bool)
			for _, r := range e.Replicas {
				for _, v := range r.Versions {
					if v.Replaced == nil {
						t.Errorf("%s does not list the versions that %v replaced", r.Node, v.Dots)
					}
					dots[fmt.Sprint(v.Dots)] = true
					text := fmt.Sprint(v.Dots, v.Replaced)
					for actor, node := range e.Actors {
						text = strings.ReplaceAll(text, actor+":", node+":")
					}
					out[text] = r.Node
				}
			}
			return out
		}
		want := func(versions ...string) {
			t.Helper()
			got := explain()
			for _, v := range versions {
				if got[v] == "" {
					t.Errorf("missing version %s", v)
				}
				delete(got, v)
			}
			for v := range maps.Keys(got) {
				t.Errorf("unexpected version %s", v)
			}
		}
		first := h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "1"})
		want("[n1:1] []")
		h.Cut([]string{"n2"}, []string{"n1", "n3"})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: key, Value: "2", Token: first, Options: one})
		h.Put(Call{Via: "n3", Keyspace: "notes", Key: key, Value: "3", Token: first, Options: one})
		h.Heal()
		want("[n2:1] [n1:1]", "[n3:1] [n1:1]")
		both := h.Get(Call{Via: "n1", Keyspace: "notes", Key: key, Options: coordinator.Options{R: coordinator.QuorumAll}})
		if len(both.Siblings) != 2 || !dots[fmt.Sprint(both.DotsOf(0))] || !dots[fmt.Sprint(both.DotsOf(1))] {
			t.Errorf("a read shows siblings with the dots %v, explain has %v", both.Dots, dots)
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "4", Token: both.Token})
		got := explain()
		if len(got) != 1 || !strings.Contains(fmt.Sprint(got), "[n1:2]") || strings.Count(fmt.Sprint(got), ":1") != 3 {
			t.Errorf("got %v, want one version n1:2 that replaced three others", got)
		}
	})
}
