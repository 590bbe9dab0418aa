package sim

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// formatOptions describes three nodes, which a test starts one by one with runWithFormat.
func formatOptions(keyspaces ...config.Keyspace) Options {
	o := newOptions(3, 1, keyspaces...)
	o.LawRounds = 16
	return o
}

// runWithFormat starts or restarts nodes with the given highest format. All must be ready within a minute.
func runWithFormat(h *Harness, maxFormat int, ids ...string) {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Ctx, time.Minute)
	defer cancel()
	for _, id := range ids {
		if h.Node(id) != nil {
			h.Must(h.Cluster.Stop(ctx, id))
		}
		h.opts.MaxFormat[id] = maxFormat
		h.Must(h.Cluster.Start(ctx, id))
	}
}

// activateFormat3 makes a request that needs format 3.
func activateFormat3(h *Harness, id string) error {
	_, _, err := h.Node(id).Keyspaces().PutKeyspace(h.Ctx, "default", schema.KeyspaceChange{StaleWrites: new("keep")})
	return err
}

func wantFormat(h *Harness, active, available int, ids ...string) {
	h.Helper()
	for _, id := range ids {
		if got := h.Node(id).Cluster().Info().Format; got.Active != active || got.Available != available {
			h.Errorf("%s: got format %+v, want %d active and %d available", id, got, active, available)
		}
	}
}

func TestNewClusterNeedsNoOtherMemberForAncestors(t *testing.T) {
	explicit, auto := keyspace("explicit", config.PolicyResolver), keyspace("auto", config.PolicyResolver)
	explicit.Ancestors, auto.AutoAncestors = true, true
	simulateUnstarted(t, formatOptions(explicit, auto), func(t *testing.T, h *Harness) {
		h.Cut([]string{"n1", "n2"}, []string{"n3"})
		for _, id := range []string{"n1", "n2", "n3"} {
			runWithFormat(h, 3, id)
			if f := h.Node(id).Cluster().Info().Format; f.Available != 3 {
				t.Errorf("%s: got format %+v, want 3 available", id, f)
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
		runWithFormat(h, 3, "n1", "n2")
		_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "carts", schema.KeyspaceChange{Ancestors: new(false)})
		assert.OK(t, err)
		runWithFormat(h, 3, "n3")
		h.Heal()
		time.Sleep(10 * time.Second)
		if ks, err := h.Node("n3").Keyspaces().Keyspace("carts"); err != nil || ks.Ancestors {
			t.Errorf("got %+v, %v; want ancestors off", ks, err)
		}
	})
}

func TestFormatActivation(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 3, "n1", "n2", "n3")
		wantFormat(h, 2, 3, "n1", "n2", "n3")

		// A member's latest boot counts, even while the member is down.
		runWithFormat(h, 2, "n3")
		wantFormat(h, 2, 2, "n1", "n2", "n3")
		h.Stop("n3")
		if err := activateFormat3(h, "n1"); !isCode(err, problem.Conflict) || !strings.Contains(err.Error(), "n3 runs with --max-format 2") {
			t.Fatalf("activation: got %v, want a conflict that names n3", err)
		}

		// A replaced disk no longer counts, unless it returns.
		backup := h.Backup("n3")
		h.Wipe("n3")
		runWithFormat(h, 3, "n3")
		wantFormat(h, 2, 3, "n1", "n2", "n3")
		h.Stop("n3")
		h.Restore("n3", backup)
		runWithFormat(h, 2, "n3")
		wantFormat(h, 2, 2, "n1", "n2")
		runWithFormat(h, 3, "n3")

		// Activation survives a power failure and reaches the members that missed it.
		h.Stop("n3")
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		assert.OK(t, activateFormat3(h, "n1"))
		h.Crash("n1", 0)
		h.opts.MaxFormat["n1"] = 2
		if err := h.Cluster.Boot(h.Ctx, "n1"); err == nil || !strings.Contains(err.Error(), "start it without that flag") {
			t.Fatalf("start with format 2 after activation: got %v, want an error about the flag", err)
		}
		h.Heal()
		runWithFormat(h, 3, "n1", "n3")
		time.Sleep(5 * time.Second)
		wantFormat(h, 3, 3, "n1", "n2", "n3")
	})
}

func TestNodeDowngradedDuringActivationStopsServing(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 3, "n1", "n2", "n3")
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		runWithFormat(h, 2, "n3")
		assert.OK(t, activateFormat3(h, "n1"))
		h.Heal()
		time.Sleep(20 * time.Second)
		wantFormat(h, 3, 3, "n1", "n2")
		wantFormat(h, 2, 2, "n3")
		h.Put(Call{Via: "n2", Keyspace: "default", Key: "k", Value: "v"})
		_, err := h.TryPut(Call{Via: "n3", Keyspace: "default", Key: "k", Value: "v", Options: coordinator.Options{W: 1}})
		if !isCode(err, problem.NotReady) || !strings.Contains(err.Error(), "storage format 3") {
			t.Errorf("write via n3: got %v, want not_ready because of format 3", err)
		}
		runWithFormat(h, 3, "n3")
		wantFormat(h, 3, 3, "n3")
	})
}

func TestResolverSwitchesAncestorsOn(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		runWithFormat(h, 3, "n1", "n2", "n3")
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
			{builtin: "cart", want: true, reason: "is on"},
			{builtin: "cart", promote: true, want: true, reason: "is on"},
			{builtin: "cart", option: new(true), want: true, reason: "option ancestors is on"},
			{builtin: "cart", option: new(false), reason: "set to false"},
			{builtin: "cart", check: schema.CheckOff, want: true, reason: "is on"},
			{builtin: "cart", earlier: "max", want: true, reason: "is on"},
			{builtin: "max", reason: "does not use ancestors"},
			{builtin: "yjs", want: true, reason: "is on"},
			{builtin: "yjs", option: new(false), reason: "set to false"},
			{builtin: "cart", blocked: true, reason: "n3 runs with --max-format 2"},
		} {
			if test.blocked {
				runWithFormat(h, 2, "n3")
			}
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
				up, err = resolvers.Promote(h.Ctx, name, up.SHA256, schema.CheckOff)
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

func TestTrashNeedsFormat3(t *testing.T) {
	simulateUnstarted(t, formatOptions(keyspace("a", config.PolicySiblings), keyspace("b", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		runWithFormat(h, 2, "n3")
		runWithFormat(h, 3, "n1", "n2")
		keyspaces := h.Node("n1").Keyspaces()
		assert.OK(t, keyspaces.DropKeyspace(h.Ctx, "a"))
		if trash := keyspaces.Trash(); trash.Disabled == "" || len(trash.Keyspaces) != 0 {
			t.Errorf("with a member on format 2: got %+v, want a disabled, empty trash", trash)
		}

		runWithFormat(h, 3, "n3")
		if _, err := keyspaces.UndeleteKeyspace(h.Ctx, "a", 0, false); !isCode(err, problem.KeyspaceUnknown) {
			t.Errorf("undelete after a permanent drop: got %v, want keyspace_unknown", err)
		}
		assert.OK(t, keyspaces.PurgeKeyspace(h.Ctx, "b", 0))
		wantFormat(h, 2, 3, "n1")
		assert.OK(t, keyspaces.DropKeyspace(h.Ctx, "default"))
		wantFormat(h, 3, 3, "n1")
	})
}
