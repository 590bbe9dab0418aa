package sim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/plugins"
)

// formatCluster is a cluster of three nodes that a test starts one by one.
type formatCluster struct {
	*Cluster
	t *testing.T
}

func withFormatCluster(t *testing.T, f func(t *testing.T, c formatCluster), ks ...config.Keyspace) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config(3, 16, ks...)
		cfg.Limits.ResolverTimeout = time.Minute
		c := New(Options{
			Config: cfg, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Builtins: plugins.Module,
			ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"), LawRounds: 16, MaxFormat: map[string]int{},
		})
		fc := formatCluster{c, t}
		defer func() { assert.OK(fc.t, c.Close(t.Context())) }()
		f(t, fc)
	})
}

// run starts or restarts nodes with the given highest format.
func (c formatCluster) run(maxFormat int, ids ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for _, id := range ids {
		if c.Node(id) != nil {
			assert.OK(c.t, c.Stop(ctx, id))
		}
		c.opts.MaxFormat[id] = maxFormat
		assert.OK(c.t, c.Start(ctx, id))
	}
}

// activate makes a request that needs format 3.
func (c formatCluster) activate(id string) error {
	_, _, err := c.Node(id).Keyspaces().PutKeyspace(c.t.Context(), "default", schema.KeyspaceChange{StaleWrites: new("keep")})
	return err
}

func (c formatCluster) wantFormat(active, available int, ids ...string) {
	c.t.Helper()
	for _, id := range ids {
		if got := c.Node(id).Cluster().Info().Format; got.Active != active || got.Available != available {
			c.t.Errorf("%s: got format %+v, want %d active and %d available", id, got, active, available)
		}
	}
}

func TestNewClusterNeedsNoOtherMemberForAncestors(t *testing.T) {
	explicit, auto := keyspace("explicit", config.PolicyResolver), keyspace("auto", config.PolicyResolver)
	explicit.Ancestors, auto.AutoAncestors = true, true
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.Cut([]string{"n1", "n2"}, []string{"n3"})
		for _, id := range []string{"n1", "n2", "n3"} {
			c.run(3, id)
			if f := c.Node(id).Cluster().Info().Format; f.Available != 3 {
				t.Errorf("%s: got format %+v, want 3 available", id, f)
			}
			for _, ks := range []string{"explicit", "auto"} {
				one := coordinator.Options{R: 1, W: 1}
				base := put(t, t.Context(), c.Cluster, id, ks, id, `{"items":{"apple":2,"milk":1}}`, "", one)
				put(t, t.Context(), c.Cluster, id, ks, id, `{"items":{"milk":1}}`, base, one)
				put(t, t.Context(), c.Cluster, id, ks, id, `{"items":{"apple":2,"milk":1,"tea":1}}`, base, one)
			}
			_, _, err := c.Node(id).Keyspaces().PutKeyspace(t.Context(), id, schema.KeyspaceChange{Ancestors: new(true)})
			assert.OK(c.t, err)
		}
		c.Heal()
		time.Sleep(10 * time.Second)
		for _, id := range []string{"n1", "n2", "n3"} {
			for _, ks := range []string{"explicit", "auto"} {
				if a := get(t, t.Context(), c.Cluster, id, ks, id, coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != `{"items":{"milk":1,"tea":1}}` {
					t.Errorf("%s via %s: got %+v, want milk and tea", ks, id, a.Value)
				}
			}
		}
	}, explicit, auto)
}

func TestEmptyNodeDoesNotUndoKeyspaceChange(t *testing.T) {
	carts := keyspace("carts", config.PolicySiblings)
	carts.Ancestors = true
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.Cut([]string{"n1", "n2"}, []string{"n3"})
		c.run(3, "n1", "n2")
		_, _, err := c.Node("n1").Keyspaces().PutKeyspace(t.Context(), "carts", schema.KeyspaceChange{Ancestors: new(false)})
		assert.OK(c.t, err)
		c.run(3, "n3")
		c.Heal()
		time.Sleep(10 * time.Second)
		if ks, err := c.Node("n3").Keyspaces().Keyspace("carts"); err != nil || ks.Ancestors {
			t.Errorf("got %+v, %v; want ancestors off", ks, err)
		}
	}, carts)
}

func TestFormatActivation(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(3, "n1", "n2", "n3")
		c.wantFormat(2, 3, "n1", "n2", "n3")

		// A member's latest boot counts, even while the member is down.
		c.run(2, "n3")
		c.wantFormat(2, 2, "n1", "n2", "n3")
		assert.OK(c.t, c.Stop(t.Context(), "n3"))
		if err := c.activate("n1"); !isCode(err, problem.Conflict) || !strings.Contains(err.Error(), "n3 runs with --max-format 2") {
			t.Fatalf("activation: got %v, want a conflict that names n3", err)
		}

		// A replaced disk no longer counts, unless it returns.
		backup := c.Backup("n3")
		c.Wipe("n3")
		c.run(3, "n3")
		c.wantFormat(2, 3, "n1", "n2", "n3")
		assert.OK(c.t, c.Stop(t.Context(), "n3"))
		c.Restore("n3", backup)
		c.run(2, "n3")
		c.wantFormat(2, 2, "n1", "n2")
		c.run(3, "n3")

		// Activation survives a power failure and reaches the members that missed it.
		assert.OK(c.t, c.Stop(t.Context(), "n3"))
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		assert.OK(c.t, c.activate("n1"))
		assert.OK(c.t, c.Crash(t.Context(), "n1", 0))
		c.opts.MaxFormat["n1"] = 2
		if err := c.Boot(t.Context(), "n1"); err == nil || !strings.Contains(err.Error(), "start it without that flag") {
			t.Fatalf("start with format 2 after activation: got %v, want an error about the flag", err)
		}
		c.Heal()
		c.run(3, "n1", "n3")
		time.Sleep(5 * time.Second)
		c.wantFormat(3, 3, "n1", "n2", "n3")
	})
}

func TestNodeDowngradedDuringActivationStopsServing(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(3, "n1", "n2", "n3")
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		c.run(2, "n3")
		assert.OK(c.t, c.activate("n1"))
		c.Heal()
		time.Sleep(20 * time.Second)
		c.wantFormat(3, 3, "n1", "n2")
		c.wantFormat(2, 2, "n3")
		put(t, t.Context(), c.Cluster, "n2", "default", "k", "v", "", coordinator.Options{})
		_, err := write(t.Context(), c.Cluster, "n3", "default", "k", "v", "", coordinator.Options{W: 1})
		if !isCode(err, problem.NotReady) || !strings.Contains(err.Error(), "storage format 3") {
			t.Errorf("write via n3: got %v, want not_ready because of format 3", err)
		}
		c.run(3, "n3")
		c.wantFormat(3, 3, "n3")
	})
}

func TestFirstResolverSwitchesAncestorsOn(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(3, "n1", "n2", "n3")
		for i, test := range []struct {
			option  *bool
			earlier string
			builtin string
			check   string
			promote bool
			blocked bool
			want    bool
			reason  string
		}{
			{builtin: "cart", want: true, reason: "switched on"},
			{builtin: "cart", promote: true, want: true, reason: "switched on"},
			{builtin: "cart", option: new(true), want: true, reason: "option ancestors is on"},
			{builtin: "cart", option: new(false), reason: "set to false"},
			{builtin: "cart", check: schema.CheckOff, reason: "not tested"},
			{builtin: "cart", earlier: "max", reason: "not the keyspace's first"},
			{builtin: "max", reason: "does not use ancestors"},
			{builtin: "yjs", want: true, reason: "switched on, because the operations"},
			{builtin: "yjs", option: new(false), reason: "set to false"},
			{builtin: "cart", blocked: true, reason: "n3 runs with --max-format 2"},
		} {
			if test.blocked {
				c.run(2, "n3")
			}
			time.Sleep(5 * time.Second) // until gossip has found all nodes
			name, resolvers := fmt.Sprint("ks", i), c.Node("n1").Resolvers()
			_, _, err := c.Node("n2").Keyspaces().PutKeyspace(t.Context(), name, schema.KeyspaceChange{Ancestors: test.option})
			assert.OK(c.t, err)
			if test.earlier != "" {
				_, err = resolvers.Upload(t.Context(), name, schema.Upload{Builtin: test.earlier, Check: schema.CheckOff})
				assert.OK(c.t, err)
			}
			up, err := resolvers.Upload(t.Context(), name, schema.Upload{Builtin: test.builtin, Check: cmp.Or(test.check, schema.CheckStrict), Inactive: test.promote})
			assert.OK(c.t, err)
			if test.promote { // without a check of its own, so the candidate's check decides
				up, err = resolvers.Promote(t.Context(), name, up.SHA256, schema.CheckOff)
				assert.OK(c.t, err)
			}
			if up.Ancestors != test.want || !strings.Contains(up.AncestorsReason, test.reason) {
				t.Errorf("%+v: got ancestors=%t with reason %q", test, up.Ancestors, up.AncestorsReason)
			}
			for _, id := range []string{"n1", "n2", "n3"} {
				if ks, err := c.Node(id).Keyspaces().Keyspace(name); err != nil || ks.Ancestors != test.want || ks.Resolver != up.SHA256 {
					t.Errorf("%+v: unexpected keyspace on %s: %+v, %v", test, id, ks, err)
				}
			}
		}
	})
}

func TestTrashNeedsFormat3(t *testing.T) {
	withFormatCluster(t, func(t *testing.T, c formatCluster) {
		c.run(2, "n3")
		c.run(3, "n1", "n2")
		ctx, keyspaces := t.Context(), c.Node("n1").Keyspaces()
		assert.OK(c.t, keyspaces.DropKeyspace(ctx, "a"))
		if trash := keyspaces.Trash(); trash.Disabled == "" || len(trash.Keyspaces) != 0 {
			t.Errorf("with a member on format 2: got %+v, want a disabled, empty trash", trash)
		}

		c.run(3, "n3")
		if _, err := keyspaces.UndeleteKeyspace(ctx, "a", 0, false); !isCode(err, problem.KeyspaceUnknown) {
			t.Errorf("undelete after a permanent drop: got %v, want keyspace_unknown", err)
		}
		assert.OK(c.t, keyspaces.PurgeKeyspace(ctx, "b", 0))
		c.wantFormat(2, 3, "n1")
		assert.OK(c.t, keyspaces.DropKeyspace(ctx, "default"))
		c.wantFormat(3, 3, "n1")
	}, keyspace("a", config.PolicySiblings), keyspace("b", config.PolicySiblings))
}
