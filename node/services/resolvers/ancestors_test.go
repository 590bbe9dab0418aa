package resolvers

import (
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/plugins"
)

// Earlier releases have stored three-way resolvers in keyspaces that leave ancestors to the resolver, and have none.
func TestBoundResolverGetsAncestors(t *testing.T) {
	cart, _ := plugins.Module("cart")
	for name, tc := range map[string]struct {
		uploads []string
		// activate is nil if the three-way resolver is active already.
		activate func(*fixture, cluster.Keyspace) error
	}{
		"active": {uploads: []string{"cart"}},
		"rollback": {[]string{"cart", "max"}, func(f *fixture, ks cluster.Keyspace) error {
			_, err := f.Rollback(t.Context(), ks.Name, 1, "")
			return err
		}},
		"restore": {[]string{"max"}, func(f *fixture, ks cluster.Keyspace) error {
			return f.Restore(t.Context(), cluster.Binding{Keyspace: ks.Name, Generation: ks.Generation, Builtin: "cart", Lawful: true}, cart, nil)
		}},
	} {
		f := newFixture(t)
		f.others.down = []string{"n3"}
		f.settings.Builtins = plugins.Module
		setAuto := func(auto bool) {
			_, err := f.state.UpdateKeyspace(t.Context(), "notes", func(_ *cluster.View, ks *cluster.Keyspace) error {
				ks.AutoAncestors = auto
				return nil
			})
			assert.OK(t, err)
		}
		setAuto(false)
		for _, builtin := range tc.uploads {
			_, err := f.Upload(t.Context(), "notes", schema.Upload{Builtin: builtin, Check: schema.CheckOff})
			assert.OK(t, err)
		}
		setAuto(true)
		f.Retest(t.Context(), "notes")
		if tc.activate != nil {
			ks, _ := f.state.View().Keyspace("notes")
			if ks.Ancestors {
				t.Fatalf("%s: a two-way resolver has switched ancestors on", name)
			}
			assert.OK(t, tc.activate(f, ks))
		}
		if ks, _ := f.state.View().Keyspace("notes"); !ks.Ancestors {
			t.Errorf("%s: ancestors are off", name)
		}
	}
}
