package sim

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/sim/recorded"
)

// oldCarts is a cluster in which the keyspace "ks" has an old cart.wasm that was uploaded as a file. Its key has a
// conflict that this build merges wrongly: two clients have added 2 and 3 teas to null.
type oldCarts struct {
	*Harness
	// hasBuiltins lets the nodes renew the module.
	hasBuiltins *atomic.Bool
}

func simulateOldCarts(t *testing.T, test func(t *testing.T, c oldCarts)) {
	old, err := os.ReadFile("testdata/cart-0.2.wasm")
	assert.OK(t, err)
	ks := keyspace("ks", config.PolicySiblings)
	ks.Ancestors = true
	o := newOptions(3, 1, ks)
	var hasBuiltins atomic.Bool
	o.Builtins = func(name string) ([]byte, bool) {
		module, ok := plugins.Module(name)
		return module, ok && hasBuiltins.Load()
	}
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "ks", schema.Upload{Module: old, Name: "cart.wasm"}))
		token := h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: "null", Options: writeAll()})
		for _, v := range []string{`{"items":{"tea":2}}`, `{"items":{"tea":3}}`} {
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: v, Token: token, Options: writeAll()})
		}
		test(t, oldCarts{h, &hasBuiltins})
	})
}

func (c oldCarts) expectMerged(via string) {
	c.Helper()
	c.ExpectNow(Call{Via: via, Keyspace: "ks", Key: "k"}, `{"items":{"tea":5}}`)
}

func (c oldCarts) expectVersion(want int) {
	c.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		st, err := c.Node(id).Resolvers().Status("ks")
		if err != nil || st.Active.Version != want || len(st.History) != want || st.Active.OldEngine || st.Active.Name != "cart.wasm" {
			c.Errorf("%s: got %+v, %v; want cart.wasm with a new engine as version %d", id, st.Active, err, want)
		}
	}
}

func TestOldEngineMergesNothing(t *testing.T) {
	simulateOldCarts(t, func(t *testing.T, c oldCarts) {
		for _, id := range []string{"n1", "n2", "n3"} {
			read := Call{Via: id, Keyspace: "ks", Key: "k"}
			if got, err := c.TryGet(read); got.Value != nil {
				t.Errorf("%s before its renewal: got %+v, %v; want no value", id, got, err)
			}
			c.Wait(time.Second)
			if got := c.Get(read); len(got.Siblings) != 2 || got.ResolverError != conflict.CodeOldEngine {
				t.Errorf("%s after its failed renewal: got %+v, want the siblings", id, got)
			}
		}
		c.hasBuiltins.Store(true)
		c.Wait(time.Minute)
		c.expectMerged("n2")
		c.expectVersion(2)
	})
}

func TestEngineIsRenewedBeforeNodeIsReady(t *testing.T) {
	simulateOldCarts(t, func(_ *testing.T, c oldCarts) {
		c.Stop("n1", "n2")
		c.hasBuiltins.Store(true)
		c.Start("n2")
		c.expectMerged("n2")
		c.expectMerged("n3")
		c.Start("n1")
		c.expectMerged("n1")
		c.expectVersion(2)

		c.MustDo(c.Node("n3").Resolvers().Rollback(c.Ctx, "ks", 1, ""))
		c.Wait(time.Second)
		c.expectMerged("n1")
		c.expectVersion(4)
	})
}

// The keyspace "rules" of the recording has no rule for the field price.
func TestEarlierDefaultsLastUntilRenewal(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a JavaScript engine")
	}
	r, err := recorded.Load("resolvers-0.16")
	assert.OK(t, err)
	o := newOptions(1, 1)
	o.Config, err = config.Parse(r.Files[recorded.ClusterFile], config.Options{File: recorded.ClusterFile})
	assert.OK(t, err)
	simulateUnstarted(t, o, func(t *testing.T, h *Harness) {
		h.PlantFiles(o.Config, r.Files)
		h.SetClock("n1", time.Until(r.End.Add(time.Minute)), 0)
		h.StartAll()
		h.Wait(time.Minute)
		expect := func(key, want string, named map[string]bool) {
			t.Helper()
			call := Call{Via: "n1", Keyspace: "rules", Key: key, Value: `{"price":10}`}
			call.Token = h.Put(call)
			for _, call.Value = range []string{`{"price":12}`, `{"price":8}`} {
				h.Wait(time.Second)
				h.Put(call)
			}
			h.ExpectNow(Call{Via: "n1", Keyspace: "rules", Key: key}, want)
			warnings := strings.Join(h.Node("n1").Cluster().Info().Warnings, "\n")
			for keyspace, isNamed := range named {
				if strings.Contains(warnings, "upload "+keyspace+" --renew") != isNamed {
					t.Errorf("want a warning about %s: %v, got\n%s", keyspace, isNamed, warnings)
				}
			}
		}
		expect("before", `{"price":12}`, map[string]bool{"rules": true, "script": true, "siblings": false})
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "rules", schema.Upload{Module: []byte("votes: sum"), Media: "application/yaml"}))
		expect("after", `{"price":8}`, map[string]bool{"rules": false, "script": true})
	})
}

func TestScriptThatHashesKeepsItsOldEngine(t *testing.T) {
	engine, err := js.Engine()
	if err != nil || testing.Short() {
		t.Skip("SKIPPED: compiles two JavaScript engines: ", err)
	}
	const script = `export const samples = [{ data: { b: 1, a: 2 } }, { data: { b: 3, a: 4 } }]
const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)
const reversed = v => Object.fromEntries(Object.entries(v).reverse())
export const merge3 = (base, a, b) => ({ ...mergeFields([a, b], base), x: %s })`
	scripts := map[string]string{
		"compares": fmt.Sprintf(script, "same(a.data, reversed(a.data))"),
		"hashes":   fmt.Sprintf(script, "same(a.data, a.data) ? JSON.stringify(reversed(a.data)) : ''"),
	}
	var keyspaces []config.Keyspace
	for _, name := range []string{"compares", "hashes"} {
		ks := keyspace(name, config.PolicySiblings)
		ks.Ancestors = true
		keyspaces = append(keyspaces, ks)
	}
	o := newOptions(3, 1, keyspaces...)
	o.JavaScript, o.LawRounds = js.Engine, 16
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.ContentType = "application/json"
		old := bytes.ReplaceAll(engine, []byte("unifyTexts"), []byte("otherTexts")) // nodes know a new engine by this name
		for name, want := range map[string]string{"compares": "", "hashes": conflict.CodeOldEngine} {
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, name, schema.Upload{Module: old, Config: []byte(scripts[name]), Check: schema.CheckOff}))
			token := h.Put(Call{Via: "n1", Keyspace: name, Key: "k", Value: `{"data":{"a":1,"b":1}}`, Options: writeAll()})
			for _, v := range []string{`{"data":{"a":2,"b":1}}`, `{"data":{"a":1,"b":2}}`} {
				h.Put(Call{Via: "n1", Keyspace: name, Key: "k", Value: v, Token: token, Options: writeAll()})
			}
			h.Wait(time.Minute)
			for _, id := range []string{"n1", "n2", "n3"} {
				if got := h.Get(Call{Via: id, Keyspace: name, Key: "k"}); got.ResolverError != want || (got.Value != nil) != (want == "") {
					t.Errorf("%s via %s: got %+v, want the resolver error %q", name, id, got, want)
				}
			}
		}
	})
}
