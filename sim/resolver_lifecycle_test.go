package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/resolver"
)

func listConflicts(h *Harness, id string, req listing.ConflictRequest) listing.ConflictPage {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Ctx, 10*time.Second)
	defer cancel()
	page, err := h.Node(id).Requests().Conflicts(ctx, req)
	if err != nil {
		h.Fatalf("conflicts via %s: %v", id, err)
	}
	return page
}

// Each node lists the conflicts of the whole cluster and names unreachable members. A write that
// covers all siblings removes the key from the list.
func TestConflictList(t *testing.T) {
	o := newOptions(5, 31, keyspace("notes", config.PolicySiblings), keyspace("carts", config.PolicyResolver))
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		for i := range 12 {
			key := fmt.Sprintf("k%02d", i)
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "a", Options: all})
			if i%3 == 0 {
				h.Put(Call{Via: "n2", Keyspace: "notes", Key: key, Value: "b", Options: all})
			}
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "\xff", Value: "a", Options: all})
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "\xff", Value: "", Token: h.Put(Call{Via: "n2", Keyspace: "notes", Key: "\xff", Value: "b", Options: all}), Options: all})
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "\xfe", Value: "a", Options: all})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "\xfe", Value: "b", Options: all})
		time.Sleep(time.Minute)
		for _, id := range []string{"n1", "n4"} {
			var got []string
			req := listing.ConflictRequest{Keyspace: "notes", Limit: 2}
			for {
				page := listConflicts(h, id, req)
				if len(page.Entries) > 2 || len(page.Unheard) > 0 {
					t.Fatalf("got %+v, want at most 2 entries and no unreachable members", page)
				}
				for _, e := range page.Entries {
					got = append(got, fmt.Sprintf("%q %d %s", e.Key, e.Count, e.Why))
					if age := time.Since(e.Since); age < time.Minute || age > 2*time.Minute {
						t.Errorf("%q: got age %v, want 1m to 2m", e.Key, age)
					}
				}
				if page.Next == nil {
					break
				}
				req.After = page.Next
			}
			want := `["k00" 2 no_resolver "k03" 2 no_resolver "k06" 2 no_resolver "k09" 2 no_resolver "\xfe" 2 no_resolver]`
			if fmt.Sprint(got) != want {
				t.Fatalf("%s: got %v, want %s", id, got, want)
			}
		}
		for _, e := range listConflicts(h, "n3", listing.ConflictRequest{Keyspace: "carts", Limit: 10}).Entries {
			t.Errorf("unexpected conflict %q in an empty keyspace", e.Key)
		}
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "good", Value: apples, Options: all})
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "good", Value: pears, Options: all})
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "bad", Value: apples, Options: all})
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "bad", Value: "no cart", Options: all})
		page := listConflicts(h, "n3", listing.ConflictRequest{Keyspace: "carts", Limit: 10})
		if len(page.Entries) != 2 || page.Entries[0].Why != "guest_error" || page.Entries[1].Merged == "" || page.Entries[1].Why != "" {
			t.Fatalf("got %+v, want one guest_error and one merged conflict", page)
		}
		if page = listConflicts(h, "n3", listing.ConflictRequest{Keyspace: "carts", Limit: 10, Unmerged: true}); len(page.Entries) != 1 {
			t.Fatalf("unmerged only: got %+v, want 1 entry", page)
		}
		h.Stop("n5")
		page = listConflicts(h, "n1", listing.ConflictRequest{Keyspace: "carts", Limit: 10})
		if len(page.Entries) != 2 || fmt.Sprint(page.Unheard) != "[n5]" {
			t.Fatalf("got %+v, want 2 entries and n5 unreachable", page)
		}
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "bad", Value: apples, Token: h.Get(Call{Via: "n1", Keyspace: "carts", Key: "bad"}).Token})
		if page = listConflicts(h, "n1", listing.ConflictRequest{Keyspace: "carts", Limit: 10}); len(page.Entries) != 1 {
			t.Fatalf("after a covering write: got %+v, want 1 entry", page)
		}
	})
}

// configurableModule is like trapModule, but accepts only configurations that start with "A".
func configurableModule() []byte {
	return moduleWithConfigure(0x20, 0, 0x2d, 0, 0, 0x41, 0xc1, 0, 0x47)
}

// A node that has missed an upload is ready while it compiles the module. If the resolver has a validate function,
// another node checks its puts meanwhile, here with a function that refuses all. Scripts and Go modules always have the export that answers this question.
func TestPutsWhileMissedResolverCompiles(t *testing.T) {
	for name, validates := range map[string]int64{"without validate": 0, "with validate": 1} {
		t.Run(name, func(t *testing.T) {
			var engine slowEngine
			o := newOptions(3, 34, keyspace("notes", config.PolicySiblings))
			o.Engine = &engine
			simulate(t, o, func(t *testing.T, h *Harness) {
				var err error
				engine.runtime, err = resolver.New(resolver.Options{Logger: slog.New(slog.DiscardHandler), Now: time.Now})
				assert.OK(t, err)
				defer func() { assert.OK(t, engine.runtime.Close(h.Ctx)) }()
				module := wasm.Resolver(16, []byte{wasm.OpUnreachable}).
					WithExport("dynamo_validates_v1", wasm.Func{Results: "i", Code: wasm.I32(validates)}).Encode()
				h.Cut([]string{"n1", "n2"}, []string{"n3"})
				h.Wait(10 * time.Second)
				h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: module, Check: schema.CheckOff}))

				engine.delay.Store(int64(time.Minute))
				h.Heal()
				h.Wait(30 * time.Second)
				if st, err := h.Node("n3").Resolvers().Status("notes"); err != nil || st.Active == nil || st.Loaded {
					t.Fatalf("got %+v, %v; want an active version that is not loaded", st, err)
				}
				_, err = h.TryPut(Call{Via: "n3", Keyspace: "notes", Key: "k", Value: "v"})
				e, isRefused := errors.AsType[*problem.Error](err)
				if validates == 0 {
					assert.OK(t, err)
				} else if !isRefused || e.Code != problem.ValueRefused {
					t.Errorf("got %v, want value_refused", err)
				}
				h.Wait(time.Minute) // for the compilation
			})
		})
	}
}

// A resolver that unites values needs no context, also while a node cannot load it.
func TestPutWithoutContextWhileResolverIsBroken(t *testing.T) {
	ks := keyspace("carts", config.PolicySiblings)
	ks.Ancestors, ks.N, ks.R, ks.W = true, 1, 1, 1
	o := newOptions(1, 35, ks)
	simulate(t, o, func(t *testing.T, h *Harness) {
		cart, err := os.ReadFile("../plugins/wasm/cart.wasm")
		assert.OK(t, err)
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "carts", schema.Upload{Module: cart}))
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "k", Value: `{"items":{"tea":1}}`})

		h.Stop("n1")
		limit := o.Config.Limits.ResolverModuleBytes
		o.Config.Limits.ResolverModuleBytes = len(cart) / 2
		h.Start("n1")
		if st, err := h.Node("n1").Resolvers().Status("carts"); err != nil || st.Loaded {
			t.Fatalf("got %+v, %v; want a version that is not loaded", st, err)
		}
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "k", Value: `{"items":{"mug":1}}`})

		h.Stop("n1")
		o.Config.Limits.ResolverModuleBytes = limit
		h.Start("n1")
		h.ExpectNow(Call{Via: "n1", Keyspace: "carts", Key: "k"}, `{"items":{"mug":1,"tea":1}}`)
	})
}

// trapModule returns a module that traps on every merge.
func trapModule() []byte { return moduleWithConfigure(0x41, 0) }

// moduleWithConfigure returns a module that traps on every merge, with code as the body of its
// configure function.
func moduleWithConfigure(code ...byte) []byte {
	configure := wasm.Func{Params: "ii", Results: "i", Code: code}
	return wasm.Resolver(16, []byte{wasm.OpUnreachable}).WithExport("dynamo_configure_v1", configure).Encode()
}

// A node quarantines a module that always traps, until the module is released or another version is
// activated.
func TestQuarantineSurvivesARestart(t *testing.T) {
	simulate(t, newOptions(3, 32, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		cart, err := os.ReadFile("../plugins/wasm/cart.wasm")
		assert.OK(t, err)
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: trapModule(), Check: schema.CheckOff}); err != nil {
			t.Fatal(err)
		}
		for i := range 22 {
			key := fmt.Sprint("k", i)
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: apples})
			h.Put(Call{Via: "n2", Keyspace: "notes", Key: key, Value: pears})
		}
		resolverError := func(id, key string) string {
			a := h.Get(Call{Via: id, Keyspace: "notes", Key: key})
			if len(a.Siblings) != 2 {
				t.Fatalf("%s: got %+v, want 2 siblings", id, a)
			}
			return a.ResolverError
		}
		for i := range 20 {
			if code := resolverError("n1", fmt.Sprint("k", i)); code != "trap" {
				t.Fatalf("conflict %d: got %q, want trap", i, code)
			}
		}
		if code := resolverError("n1", "k20"); code != conflict.CodeQuarantined {
			t.Fatalf("after 20 traps: got %q, want quarantined", code)
		}
		if code := resolverError("n2", "k20"); code != "trap" {
			t.Fatalf("first conflict on n2: got %q, want trap", code)
		}
		h.Stop("n1")
		time.Sleep(10 * time.Minute)
		h.Start("n1")
		time.Sleep(5 * time.Second)
		if code := resolverError("n1", "k20"); code != conflict.CodeQuarantined {
			t.Fatalf("after ten minutes and a restart: got %q, want quarantined", code)
		}
		st, err := h.Node("n1").Resolvers().Status("notes")
		if err != nil || st.Quarantine == nil || st.Quarantine.Code != "trap" {
			t.Fatalf("Status = %+v, %v; want a quarantine for traps", st, err)
		}
		res, err := h.Node("n3").Resolvers().Release(h.Ctx, "notes")
		if err != nil || fmt.Sprint(res.Released) != "[n1]" || len(res.Unheard) > 0 {
			t.Fatalf("Release = %+v, %v; want only n1 released", res, err)
		}
		if code := resolverError("n1", "k20"); code != "trap" {
			t.Fatalf("after the release: got %q, want trap", code)
		}
		for i := range 20 {
			resolverError("n1", fmt.Sprint("k", i))
		}
		if code := resolverError("n1", "k21"); code != conflict.CodeQuarantined {
			t.Fatalf("after 20 more traps: got %q, want quarantined", code)
		}
		if _, err := h.Node("n2").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: cart, Check: schema.CheckOff}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if a := h.Get(Call{Via: "n1", Keyspace: "notes", Key: "k21"}); a.Value == nil || string(a.Value.Bytes) != both {
			t.Fatalf("with another version: got %+v, want the merged cart", a)
		}
	})
}

// An upload succeeds while a member is down, and returns once all running members have compiled the
// module. The missing member fetches the module and its configuration after it restarts.
func TestUploadWhileMemberIsDown(t *testing.T) {
	simulate(t, newOptions(3, 33, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Stop("n3")
		time.Sleep(5 * time.Second)
		up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: configurableModule(), Config: []byte("A1"), Check: schema.CheckWarn})
		if err != nil || up.Version != 1 || up.ConfigSize != 2 {
			t.Fatalf("Upload = %+v, %v; want version 1 with a 2-byte configuration", up, err)
		}
		if warnings := strings.Join(up.Warnings, "\n"); !strings.Contains(warnings, "has not reached n3:") {
			t.Errorf("got the warnings %q, want one that names n3", warnings)
		}
		loaded := func(id string) bool {
			st, err := h.Node(id).Resolvers().Status("notes")
			return err == nil && st.Active != nil && st.Active.SHA256 == up.SHA256 && st.Loaded
		}
		if !loaded("n1") || !loaded("n2") {
			t.Fatal("the version was activated before all running nodes had compiled it")
		}
		h.Start("n3")
		for range 60 {
			if loaded("n3") {
				break
			}
			time.Sleep(time.Second)
		}
		if !loaded("n3") {
			t.Fatal("n3 has not compiled the module after a minute")
		}
		if got, err := h.Node("n3").Resolvers().Module(h.Ctx, "notes"); err != nil || !slices.Equal(got, configurableModule()) {
			t.Fatalf("got %d bytes, %v; want the uploaded module", len(got), err)
		}
		for i, id := range []string{"n1", "n3"} {
			h.Put(Call{Via: id, Keyspace: "notes", Key: "k", Value: fmt.Sprint(i), Options: writeAll()})
		}
		if a := h.Get(Call{Via: "n3", Keyspace: "notes", Key: "k"}); a.ResolverError != "trap" {
			t.Fatalf("got %+v, want a trap", a)
		}
		for _, bad := range []schema.Upload{
			{Module: configurableModule(), Config: []byte("B"), Check: schema.CheckOff},
			{Module: []byte("no module"), Check: schema.CheckOff},
			{Builtin: "none", Check: schema.CheckOff},
		} {
			if _, err := h.Node("n2").Resolvers().Upload(h.Ctx, "notes", bad); !isCode(err, problem.ResolverInvalid) {
				t.Errorf("configuration %q: got %v, want resolver_invalid", bad.Config, err)
			}
		}
		candidate, err := h.Node("n2").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: configurableModule(), Config: []byte("A2"), Check: schema.CheckOff, Inactive: true})
		if err != nil || candidate.Version != 0 || candidate.SHA256 == up.SHA256 || !loaded("n2") {
			t.Fatalf("Upload = %+v, %v; want a new, inactive candidate", candidate, err)
		}
		res, err := h.Node("n1").Resolvers().Try(h.Ctx, "notes", candidate.SHA256, schema.TryRequest{
			Key: "k", Siblings: []schema.TrySibling{{Value: []byte("a")}, {Value: []byte("b")}},
		})
		if err != nil || res.Error != "trap" {
			t.Fatalf("Try = %+v, %v; want a trap", res, err)
		}
	})
}

// A shadow candidate runs alongside the active version on all nodes. It does not affect responses
// until it is promoted.
func TestShadowAndPromote(t *testing.T) {
	simulate(t, newOptions(3, 34, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		cart, err := os.ReadFile("../plugins/wasm/cart.wasm")
		assert.OK(t, err)
		off := schema.CheckOff
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: configurableModule(), Check: off}); err != nil {
			t.Fatal(err)
		}
		candidate, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: cart, Check: off, Inactive: true})
		assert.OK(t, err)
		start, err := h.Node("n2").Resolvers().Shadow(h.Ctx, "notes", candidate.SHA256)
		if err != nil || len(start.Nodes) != 3 {
			t.Fatalf("Shadow = %+v, %v; want 3 nodes", start, err)
		}
		for i := range 6 {
			key := fmt.Sprint("k", i)
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: apples})
			h.Put(Call{Via: "n2", Keyspace: "notes", Key: key, Value: pears})
			if a := h.Get(Call{Via: fmt.Sprint("n", 1+i%3), Keyspace: "notes", Key: key}); a.ResolverError != "trap" {
				t.Fatalf("got %+v, want a trap of the active version", a)
			}
		}
		time.Sleep(time.Second)
		st, err := h.Node("n3").Resolvers().ShadowStatus(h.Ctx, "notes")
		if err != nil || st.Calls != 6 || st.ActiveFailures != 6 || st.Failures != 0 || len(st.Nodes) != 3 || len(st.Unheard) > 0 {
			t.Fatalf("ShadowStatus = %+v, %v; want 6 calls in which only the active version failed", st, err)
		}
		up, err := h.Node("n3").Resolvers().Promote(h.Ctx, "notes", "", off, "")
		if err != nil || up.Version != 2 || up.SHA256 != candidate.SHA256 {
			t.Fatalf("Promote = %+v, %v; want the candidate as version 2", up, err)
		}
		if _, err := h.Node("n1").Resolvers().ShadowStatus(h.Ctx, "notes"); !isCode(err, problem.NotFound) {
			t.Fatalf("shadow status after the promotion: got %v, want not_found", err)
		}
		time.Sleep(5 * time.Second)
		for _, id := range []string{"n1", "n2", "n3"} {
			if a := h.Get(Call{Via: id, Keyspace: "notes", Key: "k0"}); a.Value == nil || string(a.Value.Bytes) != both {
				t.Fatalf("%s after the promotion: got %+v, want the merged cart", id, a)
			}
		}
		if _, err := h.Node("n1").Resolvers().Shadow(h.Ctx, "notes", fmt.Sprintf("%064x", 1)); !isCode(err, problem.NotFound) {
			t.Fatalf("unknown candidate: got %v, want not_found", err)
		}
	})
}

// The shadow candidate is part of the cluster metadata. A restarted member resumes the test and
// reports a new start time. A member that missed the start or the end of the test catches up.
func TestShadowSurvivesARestart(t *testing.T) {
	simulate(t, newOptions(3, 35, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		off := schema.CheckOff
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: trapModule(), Check: off}); err != nil {
			t.Fatal(err)
		}
		candidate, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: selectModule(0), Check: off, Inactive: true})
		assert.OK(t, err)
		whileDown := func(id string, during func()) {
			t.Helper()
			h.Stop(id)
			time.Sleep(5 * time.Second)
			during()
			h.Start(id)
			time.Sleep(time.Minute)
		}
		conflict := func(id, key string) {
			t.Helper()
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: apples})
			h.Put(Call{Via: "n2", Keyspace: "notes", Key: key, Value: pears})
			if a := h.Get(Call{Via: id, Keyspace: "notes", Key: key}); a.ResolverError != "trap" {
				t.Fatalf("got %+v, want a trap of the active version", a)
			}
			time.Sleep(time.Second)
		}
		var began time.Time
		whileDown("n3", func() {
			start, err := h.Node("n1").Resolvers().Shadow(h.Ctx, "notes", candidate.SHA256)
			if err != nil || fmt.Sprint(start.Nodes) != "[n1 n2]" || fmt.Sprint(start.Unheard) != "[n3]" {
				t.Fatalf("Shadow = %+v, %v; want it started on n1 and n2, with n3 unreachable", start, err)
			}
			began = time.Now()
			conflict("n2", "before")
		})
		whileDown("n2", func() {})
		conflict("n2", "after")
		conflict("n3", "late")
		st, err := h.Node("n1").Resolvers().ShadowStatus(h.Ctx, "notes")
		if err != nil || len(st.Nodes) != 3 || st.Calls != 2 || st.ActiveFailures != 2 {
			t.Fatalf("ShadowStatus = %+v, %v; want 3 nodes and 2 calls", st, err)
		}
		if r := st.Nodes["n2"]; r.Calls != 1 || !r.Since.After(began.Add(time.Minute)) || r.SHA256 != candidate.SHA256 {
			t.Fatalf("n2: got %+v, want 1 call since its restart", r)
		}
		if r := st.Nodes["n1"]; r.Since.After(began.Add(time.Second)) {
			t.Fatalf("n1: got %+v, want the original start time", r)
		}
		whileDown("n3", func() {
			assert.OK(t, h.Node("n1").Resolvers().StopShadow(h.Ctx, "notes"))
		})
		if st, err := h.Node("n3").Resolvers().ShadowStatus(h.Ctx, "notes"); !isCode(err, problem.NotFound) {
			t.Fatalf("after StopShadow: got %+v, %v; want not_found", st, err)
		}
	})
}
