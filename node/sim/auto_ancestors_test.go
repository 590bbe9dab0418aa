package sim

import (
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/plugins"
)

// Uploads at format 2 leave three-way resolvers without ancestors, as release 0.5 did for other reasons.
func TestBoundResolverGetsAncestors(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 2, "n3")
		runWithFormat(h, 3, "n1", "n2")
		resolvers, keyspaces := h.Node("n1").Resolvers(), h.Node("n1").Keyspaces()
		hasAncestors := func(name string) bool {
			ks, err := keyspaces.Keyspace(name)
			h.Must(err)
			return ks.Ancestors
		}
		module, _ := plugins.Module("cart")
		cart, largest := schema.Upload{Builtin: "cart"}, schema.Upload{Builtin: "max"}
		for name, uploads := range map[string][]schema.Upload{
			"builtin": {cart}, "module": {{Module: module}}, "rollback": {cart, largest}, "restore": {largest},
		} {
			_, _, err := keyspaces.PutKeyspace(h.Ctx, name, schema.KeyspaceChange{})
			h.Must(err)
			for _, u := range uploads {
				u.Check = schema.CheckOff
				h.MustDo(resolvers.Upload(h.Ctx, name, u))
			}
		}
		runWithFormat(h, 3, "n3")
		within(t, time.Minute, "ancestors stay off", func() bool { return hasAncestors("builtin") && hasAncestors("module") })
		if hasAncestors("rollback") || hasAncestors("restore") {
			t.Fatal("a two-way resolver has switched ancestors on")
		}
		h.MustDo(resolvers.Rollback(h.Ctx, "rollback", 1))
		h.Must(resolvers.Restore(h.Ctx, cluster.Binding{Keyspace: "restore", Builtin: "cart", Lawful: true}, module, nil))
		for _, name := range []string{"rollback", "restore"} {
			if !hasAncestors(name) {
				t.Errorf("ancestors are off after the %s", name)
			}
		}
	})
}
