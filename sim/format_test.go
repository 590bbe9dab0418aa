package sim

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// formatOptions describes three nodes, which a test starts one by one.
func formatOptions(keyspaces ...config.Keyspace) Options {
	o := newOptions(3, 1, keyspaces...)
	o.LawRounds = 16
	return o
}

func TestNewClusterNeedsNoOtherMemberForAncestors(t *testing.T) {
	explicit, auto := keyspace("explicit", config.PolicyResolver), keyspace("auto", config.PolicyResolver)
	explicit.Ancestors, auto.AutoAncestors = true, true
	simulateUnstarted(t, formatOptions(explicit, auto), func(t *testing.T, h *Harness) {
		h.Cut([]string{"n1", "n2"}, []string{"n3"})
		for _, id := range []string{"n1", "n2", "n3"} {
			h.StartWithoutOthers(id)
			if f := h.Node(id).Cluster().Info().Format; f.Available != schema.LowestFormat {
				t.Errorf("%s: got format %+v, want %d available", id, f, schema.LowestFormat)
			}
			for _, ks := range []string{"explicit", "auto"} {
				one := coordinator.Options{R: 1, W: 1}
				base := h.Put(Call{Via: id, Keyspace: ks, Key: id, Value: `{"items":{"apple":2,"milk":1}}`, Options: one})
				h.Put(Call{Via: id, Keyspace: ks, Key: id, Value: `{"items":{"milk":1}}`, Token: base, Options: one})
				h.Put(Call{Via: id, Keyspace: ks, Key: id, Value: `{"items":{"apple":2,"milk":1,"tea":1}}`, Token: base, Options: one})
			}
			_, _, err := h.Node(id).Keyspaces().PutKeyspace(h.Ctx, id, schema.KeyspaceChange{Ancestors: new(true)})
			assert.OK(t, err)
		}
		h.Heal()
		time.Sleep(10 * time.Second)
		for _, id := range []string{"n1", "n2", "n3"} {
			for _, ks := range []string{"explicit", "auto"} {
				if a := h.Get(Call{Via: id, Keyspace: ks, Key: id}); a.Value == nil || string(a.Value.Bytes) != `{"items":{"milk":1,"tea":1}}` {
					t.Errorf("%s via %s: got %+v, want milk and tea", ks, id, a.Value)
				}
			}
		}
	})
}

func TestEmptyNodeDoesNotUndoKeyspaceChange(t *testing.T) {
	carts := keyspace("carts", config.PolicySiblings)
	carts.Ancestors = true
	simulateUnstarted(t, formatOptions(carts), func(t *testing.T, h *Harness) {
		h.Cut([]string{"n1", "n2"}, []string{"n3"})
		h.StartWithoutOthers("n1", "n2")
		_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "carts", schema.KeyspaceChange{Ancestors: new(false)})
		assert.OK(t, err)
		h.StartWithoutOthers("n3")
		h.Heal()
		time.Sleep(10 * time.Second)
		if ks, err := h.Node("n3").Keyspaces().Keyspace("carts"); err != nil || ks.Ancestors {
			t.Errorf("got %+v, %v; want ancestors off", ks, err)
		}
	})
}

func TestResolverSwitchesAncestorsOn(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		h.StartAll()
		for i, test := range []struct {
			option  *bool
			earlier string
			builtin string
			check   string
			promote bool
			want    bool
			reason  string
		}{
			{builtin: "cart", want: true, reason: "is on"},
			{builtin: "cart", promote: true, want: true, reason: "is on"},
			{builtin: "cart", option: new(true), want: true, reason: "option ancestors is on"},
			{builtin: "cart", option: new(false), reason: "set to false"},
			{builtin: "cart", check: schema.CheckOff, want: true, reason: "is on"},
			{builtin: "cart", earlier: "max", want: true, reason: "is on"},
			{builtin: "max", reason: "does not use ancestors"},
			{builtin: "yjs", want: true, reason: "is on"},
			{builtin: "yjs", option: new(false), reason: "set to false"},
		} {
			time.Sleep(5 * time.Second) // until gossip has found all nodes
			name, resolvers := fmt.Sprint("ks", i), h.Node("n1").Resolvers()
			_, _, err := h.Node("n2").Keyspaces().PutKeyspace(h.Ctx, name, schema.KeyspaceChange{Ancestors: test.option})
			assert.OK(t, err)
			if test.earlier != "" {
				_, err = resolvers.Upload(h.Ctx, name, schema.Upload{Builtin: test.earlier, Check: schema.CheckOff})
				assert.OK(t, err)
			}
			up, err := resolvers.Upload(h.Ctx, name, schema.Upload{Builtin: test.builtin, Check: cmp.Or(test.check, schema.CheckStrict), Inactive: test.promote})
			assert.OK(t, err)
			if test.promote {
				up, err = resolvers.Promote(h.Ctx, name, up.SHA256, schema.CheckOff, "")
				assert.OK(t, err)
			}
			if up.Ancestors != test.want || !strings.Contains(up.AncestorsReason, test.reason) {
				t.Errorf("%+v: got ancestors=%t with reason %q", test, up.Ancestors, up.AncestorsReason)
			}
			for _, id := range []string{"n1", "n2", "n3"} {
				if ks, err := h.Node(id).Keyspaces().Keyspace(name); err != nil || ks.Ancestors != test.want || ks.Resolver != up.SHA256 {
					t.Errorf("%+v: unexpected keyspace on %s: %+v, %v", test, id, ks, err)
				}
			}
		}
	})
}
