package js_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins/js"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// testLimits has no effective timeout, so that results do not depend on the machine's speed.
func testLimits() resolver.Limits {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	return limits
}

func newRuntime(t testing.TB) *resolver.Runtime { return runtimeWith(t, testLimits()) }

// runtimeWith caches the engine's machine code, which takes half a second to compile.
func runtimeWith(t testing.TB, limits resolver.Limits) *resolver.Runtime {
	t.Helper()
	if _, err := js.Engine(); errors.Is(err, js.ErrMissing) {
		t.Skip("SKIPPED: ", err)
	}
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return r
}

func load(t testing.TB, r *resolver.Runtime, script string) (*resolver.Module, error) {
	t.Helper()
	engine, err := js.Engine()
	assert.OK(t, err)
	return r.Load(t.Context(), engine, []byte(script))
}

// merge merges values of one content type. An empty ancestor means that there is none.
func merge(t *testing.T, m *resolver.Module, contentType, ancestor string, values ...string) (string, error) {
	t.Helper()
	req := resolver.Request{Keyspace: "ks", Key: []byte("k")}
	if ancestor != "" {
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: []byte(ancestor), ContentType: contentType, Ancestor: true})
	}
	for i, v := range values {
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: []byte(v), ContentType: contentType, TimeMs: uint64(i + 1)})
	}
	resp, _, err := m.Merge(t.Context(), req, 0)
	if resp.Status == resolver.StatusDeleted {
		return "deleted", err
	}
	return string(resp.Payload), err
}

func TestExamplesAreLawful(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	r := newRuntime(t)
	files, err := filepath.Glob("../../examples/scripts/*.js")
	if err != nil || len(files) < 5 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		assert.OK(t, err)
		m, err := load(t, r, string(text))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		samples, err := laws.SamplesOf(nil, m)
		if err != nil || len(samples) < 3 {
			t.Fatal(file, samples, err)
		}
		got := laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, samples, laws.Options{Budget: time.Hour, Rounds: 30, Findings: true})
		if got.Outcome != laws.Lawful || len(got.Findings) > 0 {
			t.Errorf("%s: %s %s %q", file, got.Outcome, got.Summary(), got.Findings)
		}
		// People copy the examples, so each must refuse the values that it is not written for.
		for _, odd := range []string{
			`null`, `5`, `"text"`, `[1]`, `[["a"]]`, `{"likes":"5"}`, `{"likes":0.1}`, `{"items":[1]}`, `{"items":{"tea":"3"}}`, `{"items":{"tea":-1}}`,
			`{"a":null}`, `{"a":["x","y"]}`, `{"a":{"at":"5","in":true}}`,
		} {
			if got, err := merge(t, m, "application/json", "", odd, odd); resolver.CodeOf(err) != resolver.CodeGuestError {
				t.Errorf("%s: merge of %s: got %s, %v; want a refusal", file, odd, got, err)
			}
		}
	}
}

func TestMerges(t *testing.T) {
	r := newRuntime(t)
	const all = "export const merge = (values, about) => "
	deep := func(leaf string) string { return strings.Repeat(`{"a":`, 50) + leaf + strings.Repeat("}", 50) }
	recursive := `const both = (a, b) => typeof a === 'object' && typeof b === 'object'
		? Object.fromEntries([...new Set([...Object.keys(a), ...Object.keys(b)])].map(k => [k, k in a && k in b ? both(a[k], b[k]) : a[k] ?? b[k]]))
		: greatest([a, b])
		export const merge = docs => docs.reduce((a, b) => both(a, b))`
	for _, c := range []struct {
		script, contentType, ancestor string
		in                            []string
		want, refusal                 string
	}{
		{script: all + "values", in: []string{`{"b":1,"a":[true,null,"\u00e9\n"]}`, " 2.50"}, want: `[{"a":[true,null,"é\n"],"b":1},2.5]`},
		{script: all + "[about.key, about.keyspace, about.siblings[1].time, about.ancestor ?? 'none']", in: []string{"1", "2"}, want: `["k","ks",2,"none"]`},
		{script: all + "about.isNew", in: []string{"1", "2"}, want: "false"},
		{script: all + "about.ancestor", ancestor: "7", in: []string{"1", "2"}, want: "7"},
		{script: all + "values.join('+')", contentType: "text/plain", in: []string{"a", "b"}, want: "a+b"},
		{script: all + "new Set(values.flat())", in: []string{`["b","a"]`, `["a"]`}, want: `["a","b"]`},
		{script: all + "DELETE", in: []string{"1", "2"}, want: "deleted"},
		{script: "export default values => values[1]", in: []string{"1", "\ufeff2"}, want: "2"},
		{script: all + "Object.assign({}, ...values)", in: []string{`{"__proto__":1}`, `{"a":2}`}, want: `{"__proto__":1,"a":2}`},
		{script: all + "values", in: []string{"0.30000000000000004", "1000000000000000000000"}, want: "[0.30000000000000004,1e+21]"},
		{script: all + "values", in: []string{"5e-324", "0e-400"}, want: "[5e-324,0]"},
		{script: all + "values", in: []string{"1e-400", "1"}, refusal: "cannot hold the number 1e-400"},
		{script: all + "1", in: []string{"1E400", "1"}, refusal: "cannot hold the number 1E400"},
		{script: all + "values", in: []string{"0." + strings.Repeat("0", 400) + "1", "1"}, refusal: "cannot hold the number 0.000"},
		{script: all + "values.join('+')", contentType: "Text/Plain", in: []string{"a", "b"}, want: "a+b"},
		{script: recursive, in: []string{deep("1"), deep("2")}, want: deep("2")},
		{script: all + "values[0]", in: []string{`{"id":9007199254740993}`, "1"}, refusal: "sibling 0: JavaScript cannot hold the number 9007199254740993 exactly"},
		{script: all + "values[0]", in: []string{"1", "{"}, refusal: "sibling 1:1:"},
		{script: all + "values[0]", in: []string{"1", "\"\xff\""}, refusal: "sibling 1 is not UTF-8"},
		{script: all + "values[0] / 0", in: []string{"1", "2"}, refusal: "NaN or Infinity"},
		{script: all + "{ throw new Error('not a cart') }", in: []string{"1", "2"}, refusal: "merge.js:1:53: not a cart"},
		{script: all + "Math.random()", in: []string{"1", "2"}, refusal: "Math.random is not available"},
	} {
		m, err := load(t, r, c.script)
		if err != nil {
			t.Errorf("%s: %v", c.script, err)
			continue
		}
		if c.contentType == "" {
			c.contentType = "application/json"
		}
		got, err := merge(t, m, c.contentType, c.ancestor, c.in...)
		switch {
		case c.refusal != "" && (resolver.CodeOf(err) != resolver.CodeGuestError || !strings.Contains(err.Error(), c.refusal)):
			t.Errorf("%s of %q: %s, %v, want %s", c.script, c.in, got, err, c.refusal)
		case c.refusal == "" && (err != nil || got != c.want):
			t.Errorf("%s of %q: %s, %v, want %s", c.script, c.in, got, err, c.want)
		}
	}
}

// Mistakes in a script are reported at load time, with their location.
func TestLoadErrors(t *testing.T) {
	r := newRuntime(t)
	for script, want := range map[string]string{
		"export function merge(a) {\n  const = 1\n}": "merge.js:2:9: SyntaxError",
		"const merge = 1":                                                            `merge.js: there is no "export function merge3(base, older, newer)"`,
		"module.exports = a => a[0]":                                                 `merge.js:1:1: ReferenceError: module is not defined: write "export function merge3(base, older, newer)"`,
		"import fs from 'fs'\nexport const merge = a => a[0]":                        "a script cannot import others",
		"export const merge = carts =>\n  crats[0]":                                  "merge.js:2:3: ReferenceError: crats is not defined",
		"export const merge = a =>\n  a[0].b.c\nexport const samples = [{a: 1}, {}]": "merge.js:2:3: TypeError",
		"export const merge = a => { a[0] }\nexport const samples = [1, 2]":          "merge returned nothing",
		"export const merge = async a => a[0]\nexport const samples = [1, 2]":        "merge is async",

		"export const merge = (v, about) => about.ancestor ? ancester : 1":   "ancester is not defined",
		mergeGreatest + "export const valueType = 'blob'":                    "valueType must be",
		mergeGreatest + "export const update = 1":                            "update must be a function",
		mergeGreatest + "export const operations = {}":                       "operations must be an array",
		mergeGreatest + "export const empty = () => 0":                       "empty must be a JSON value",
		mergeGreatest + "export const update = () => crat, operations = [1]": "crat is not defined",
	} {
		if _, err := load(t, r, script); resolver.CodeOf(err) != resolver.CodeConfig || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v, want %s", script, err, want)
		}
	}
}
