package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/resolver"
)

func loadBuiltin(t testing.TB, r *resolver.Runtime) *resolver.Module {
	t.Helper()
	code, _ := plugins.Module("cart")
	m, err := r.Load(t.Context(), code, nil)
	assert.OK(t, err)
	return m
}

func cartSibling(items string) resolver.Sibling {
	return resolver.Sibling{Value: []byte(`{"items":{` + items + `}}`), ContentType: "application/json"}
}

// compareWithBuiltin checks that the example and builtin:cart agree on operations and on three-way
// merges, including deletes and refusals.
func compareWithBuiltin(t *testing.T, example, builtin *resolver.Module) {
	t.Helper()
	if got, want := example.Description().Features, builtin.Description().Features; got != want {
		t.Errorf("features %b, want %b", got, want)
	}
	values := []resolver.Sibling{
		{Deleted: true},
		cartSibling(``), cartSibling(`"a":0`), cartSibling(`"a":1,"c":2`),
		cartSibling(`"a":3,"b":1`), cartSibling(`"a":9007199254740991`),
	}
	describe := func(resp resolver.Response, _ resolver.Outcome, err error) string {
		if err != nil {
			return string(resolver.CodeOf(err))
		}
		return fmt.Sprintf("status %d %s %s", resp.Status, resp.ContentType, resp.Payload)
	}
	for _, op := range []string{
		`{"add":{"b":2,"a":1}}`, `{"add":{"z":0}}`, `{"add":{}}`, `{"take":{"a":2,"z":1}}`, `{"remove":["c","a","a"]}`,
		`{"take":{"a":1},"add":{"a":5},"remove":["a"]}`, `{"add":{"a":1},"take":{"a":1}}`, "\ufeff" + ` {"add": {"\u00e4": 2.0}} `,
		``, `{}`, `[]`, `{"Add":{"a":1}}`, `{"add":{"a":-1}}`, `{"add":{"a":1,"a":1}}`, `{"add":{},"add":{}}`,
		`{"add":null}`, `{"remove":"a"}`, `{"remove":[1]}`, `{"add":{"a":1}} x`,
	} {
		for _, v := range values {
			for _, contentType := range []string{"text/plain", "Application/Merge-Patch+JSON; charset=utf-8"} {
				req := resolver.UpdateRequest{Value: v, Operation: []byte(op), ContentType: contentType, ID: "test/1"}
				got, want := describe(example.Update(t.Context(), req, 0)), describe(builtin.Update(t.Context(), req, 0))
				if got != want {
					t.Errorf("%s as %s on %s: got %s, want %s", op, contentType, v.Value, got, want)
				}
			}
		}
	}
	merge := func(m *resolver.Module, in ...resolver.Sibling) string {
		resp, outcome, err := m.Merge(t.Context(), resolver.Request{Siblings: in}, 0)
		if resp.Status == resolver.StatusSelect {
			resp = resolver.Response{Payload: in[resp.Index].Value, ContentType: in[resp.Index].ContentType}
		}
		return describe(resp, outcome, err)
	}
	for _, o := range values[1:] {
		o.Ancestor = true
		for _, a := range values {
			for _, b := range values[1:] {
				if got, want := merge(example, o, a, b), merge(builtin, o, a, b); got != want {
					t.Errorf("merge(%s; %s, %s): got %s, want %s", o.Value, a.Value, b.Value, got, want)
				}
			}
		}
	}
}

// BenchmarkModules compares the example with builtin:cart on carts of 70 items.
func BenchmarkModules(b *testing.B) {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(b, err)
	defer func() {
		if err := r.Close(b.Context()); err != nil {
			b.Error(err)
		}
	}()
	example, err := r.Load(b.Context(), read(b, "cart.wasm"), nil)
	assert.OK(b, err)
	var items []string
	for i := range 70 {
		items = append(items, fmt.Sprintf(`"%d":%d`, 21000+37*i, 1+i%24))
	}
	all := strings.Join(items, ",")
	merge := resolver.Request{Siblings: []resolver.Sibling{cartSibling(all), cartSibling(`"10002":1,` + all), cartSibling(all + `,"85123A":6`)}}
	merge.Siblings[0].Ancestor = true
	update := resolver.UpdateRequest{Value: cartSibling(all), Operation: []byte(`{"add":{"22423":2}}`)}
	for name, m := range map[string]*resolver.Module{"example": example, "builtin": loadBuiltin(b, r)} {
		b.Run("merge/"+name, func(b *testing.B) {
			for b.Loop() {
				if _, _, err := m.Merge(b.Context(), merge, 0); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("update/"+name, func(b *testing.B) {
			for b.Loop() {
				if _, _, err := m.Update(b.Context(), update, 0); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
