package js_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

func TestValueFormats(t *testing.T) {
	const (
		binary = "application/octet-stream"
		or     = "export const merge = v => v[0].map((x, i) => x | v[1][i])\n"
	)
	r := newRuntime(t)
	for script, cases := range map[string][]struct{ contentType, a, b, want string }{
		or: {
			{binary, "\x80\x01", "\x81\x02", binary + " \x81\x03"},
			{"image/png", "1", "\x02", "image/png 3"},
			{"", "", "\x02", binary + " "},
			{binary, "[1]", "[2]", "application/json [3]"},
			{"application/ld+json", "\x80", "1", "refused: sibling 0 is not UTF-8"},
		},
		or + "export const valueType = 'bytes'":                            {{binary, "1", "2", binary + " 3"}},
		or + "export const samples = [Uint8Array.of(1), Uint8Array.of(2)]": {{binary, "1", "2", binary + " 3"}},
		or + "export const samples = [[1], [2]]":                           {{"text/plain", "[1]", "[2]", "application/json [3]"}},
		mergeGreatest + "export const valueType = 'text'":                  {{binary, "10", "9", binary + " 9"}},
		"export const merge = v => v[0].subarray(1, 2)":                    {{binary, "abc", "d", binary + " b"}},
		"export const merge = v => Object.assign({}, ...v)": {
			{binary, "{}", "{", "refused: TypeError: merge must return a Uint8Array, because a value is binary or invalid JSON"},
		},
	} {
		m := mustLoad(t, r, script)
		for _, c := range cases {
			in := []resolver.Sibling{{Value: []byte(c.a), ContentType: c.contentType}, {Value: []byte(c.b), ContentType: c.contentType}}
			if got := outcome(m.Merge(t.Context(), resolver.Request{Siblings: in}, 0)); got != c.want {
				t.Errorf("%s\n%q and %q as %s: got %q, want %q", script, c.a, c.b, c.contentType, got, c.want)
			}
		}
	}
}

func TestBinaryOperations(t *testing.T) {
	m := mustLoad(t, newRuntime(t), `
		export const merge = (v, {ancestor = [0]}) => Uint8Array.of(v.reduce((bits, x) => bits | x[0], 0) & ~(ancestor[0] & ~(v[0][0] & v[1][0])))
		export const empty = Uint8Array.of(0), update = (v = empty, op) => merge([v, op], {})
		export const samples = [1, 49, 130].map(n => Uint8Array.of(n)), operations = samples`)
	if r := check(t, m); r.Outcome != laws.Lawful || r.Laws[laws.InTurn] == 0 || r.Deletes == 0 {
		t.Errorf("%s: %s %v", r.Outcome, r.Summary(), r.Violation)
	}
}

// check runs a short law check on the script's samples and the given ones.
func check(t *testing.T, m *resolver.Module, more ...[]byte) laws.Report {
	t.Helper()
	samples, err := laws.SamplesOf(nil, m)
	assert.OK(t, err)
	return laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, append(samples, more...), laws.Options{Budget: time.Hour, Rounds: 8, Verbatim: true})
}

func TestGlobals(t *testing.T) {
	eval := evaluator(t, newRuntime(t))
	for _, c := range [][2]string{
		{`[...new TextEncoder().encode('%é\ud800')]`, `[37,195,169,239,191,189]`},
		{`new TextEncoder().encodeInto('aé😀', new Uint8Array(6))`, `{"read":2,"written":3}`},
		{`new TextDecoder().decode(new TextEncoder().encode('\ufeff%41+😀').buffer)`, `"%41+😀"`},
		{`new TextDecoder().decode(Uint8Array.of(0xe2, 0x82, 65, 0xc0, 0x80, 0xc3, 0xa9))`, "\"\ufffdA\ufffd\ufffdé\""},
		{`(d => [0xe2, 0x82, 0xac].map(b => d.decode(Uint8Array.of(b), {stream: true})))(new TextDecoder())`, `["","","€"]`},
		{`[btoa('hi'), atob('aGk=')]`, `["aGk=","hi"]`},
		{`(a => (a.self = a, (b => [b !== a, b.self === b, b.m])(structuredClone(a))))({m: new Map([['d', new Date(0)]])})`, `[true,true,{"d":"1970-01-01T00:00:00.000Z"}]`},
		{`new Set(crypto.getRandomValues(new Uint32Array(20))).size`, `20`},
		{`mergeFields([{a: {x: 0, y: 1}, n: 1}, {a: {x: 1, y: 2}, gone: 1, constructor: 1}], {a: {x: 1, y: 1}, gone: 1}, {n: 7})`, `{"a":{"x":0,"y":2},"constructor":1,"n":7}`},
		{`mergeFields([{a: null, b: null, c: null}, {a: [1], b: [], c: [1], d: [2]}], {a: [], b: [1], d: [1]})`, `{"a":[1],"b":[],"c":[1],"d":[2]}`},
		{`mergeFields([{}, {a: {x: 1, y: 2}}], {a: {x: 1}})`, `{"a":{"y":2}}`},
	} {
		if got, err := eval(c[0]); err != nil || got != c[1] {
			t.Errorf("%s = %s, %v; want %s", c[0], got, err, c[1])
		}
	}
	for _, expression := range []string{
		`new TextDecoder('utf-8', {fatal: true}).decode(Uint8Array.of(0xff))`, `structuredClone([() => 1])`, `mergeFields([{a: [1]}, {a: [2]}])`,
		`mergeFields([{a: null}, {a: [1, 3]}], {a: [1, 2, 3]})`, `mergeFields([{a: [1, 3]}, {a: null}], {a: [1, 2, 3]})`,
		`mergeFields([{a: [0, 2, 3]}, {a: [1, 2, 3, 4]}], {a: [1, 2, 3]})`, `mergeFields([{a: [1, 2]}, {a: {x: 1}}], {a: [1]})`,
	} {
		if got, err := eval(expression); err == nil {
			t.Errorf("%s = %s, want an error", expression, got)
		}
	}
}

func TestCaughtEngineFailures(t *testing.T) {
	r := newRuntime(t)
	eval := evaluator(t, r)
	for code, want := range map[string]string{
		"new ArrayBuffer(1e9)":     "out of memory",
		"(function f() { f() })()": "too deep",
		"(function f() { f(" + strings.Repeat("0,", 2000) + ") })()": "trap",
	} {
		if got, err := eval("(() => { try { " + code + " } catch {} return 1 })()"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %s, %v; want the error %q", code, got, err, want)
		}
		if got, err := eval("1"); err != nil || got != "1" {
			t.Errorf("the merge after %s: %s, %v", code, got, err)
		}
	}
	if _, err := load(t, r, mergeGreatest+"try { new ArrayBuffer(1e9) } catch {}"); err == nil {
		t.Error("a script that ran out of memory was loaded")
	}
}

func TestLoadingHasItsOwnFuel(t *testing.T) {
	limits := testLimits()
	limits.Fuel = 3_000_000
	r := runtimeWith(t, limits)
	const script = "const spin = n => { while (n-- > 0); return 0 }\nexport const merge = v => spin(v[0])\nspin(%d)"
	m := mustLoad(t, r, fmt.Sprintf(script, 50_000))
	if _, err := merge(t, m, "application/json", "", "50000", "0"); resolver.CodeOf(err) != resolver.CodeFuel {
		t.Errorf("the same work in a merge: %v", err)
	}
	if _, err := load(t, r, fmt.Sprintf(script, 1<<30)); resolver.CodeOf(err) != resolver.CodeFuel {
		t.Errorf("long loop at load time: got %v, want out of fuel", err)
	}
}

func TestUnknownFields(t *testing.T) {
	r := newRuntime(t)
	m := mustLoad(t, r, "export const merge = v => ({n: greatest(v.map(d => d.n))}), samples = [{n: 1}, {n: 2}]")
	if got, err := merge(t, m, "application/json", "", `{"n":1}`, `{"n":2,"coupon":"X"}`); err == nil || !strings.Contains(err.Error(), `drop the field "coupon"`) {
		t.Errorf("got %s, %v; want a refusal", got, err)
	}
	if got := check(t, m, []byte(`{"n":3,"coupon":"X"}`)); got.Violation == nil || got.Violation.Law != laws.Preserving {
		t.Errorf("the law check with such a value: %s", got.Summary())
	}
	for _, file := range []string{"cart.js", "exact-cart.js", "likes.js"} {
		script, err := os.ReadFile("../../examples/scripts/" + file)
		assert.OK(t, err)
		const doc = `{%s"items":{},"likes":0}`
		got, err := merge(t, mustLoad(t, r, string(script)), "application/json", fmt.Sprintf(doc, ""), fmt.Sprintf(doc, `"a":1,`), fmt.Sprintf(doc, `"b":2,`))
		if err != nil || got != fmt.Sprintf(doc, `"a":1,"b":2,`) {
			t.Errorf("%s: %s, %v", file, got, err)
		}
	}
}

func TestLawCheckMakesEveryKindOfCall(t *testing.T) {
	r := newRuntime(t)
	const script = `export const samples = [1, 2, 3], operations = [1], empty = 0
		const trap = ({ancestor, isNew, id, siblings = []}) => { if (%s) throw new Error('boom') }
		export const update = (v = 0, n, about) => (trap(about), v + n)
		export function merge(v, about) {
			if (v.includes(about.ancestor)) return v[0] + v[1] - about.ancestor
			trap(about)
			return about.ancestor || about.isNew ? v[0] + v[1] - (about.ancestor ?? 0) : Math.max(...v)
		}`
	for condition, want := range map[string]string{
		"ancestor === 2":                "",
		"ancestor":                      "all merges with an ancestor failed",
		"isNew":                         "all merges of the first writes of a key failed",
		"siblings.length > 2":           "all merges of more than two siblings failed",
		"siblings.some(s => s.deleted)": "all merges with a delete failed",
		"id":                            "all operations failed",
		"!ancestor && !isNew && !id":    "all merges without an ancestor failed",
	} {
		report := check(t, mustLoad(t, r, fmt.Sprintf(script, condition)))
		if got := report.AlwaysFails(); !strings.HasPrefix(got, want) || (report.Outcome == laws.Lawful) != (want == "") {
			t.Errorf("if (%s) throw: %s, %q; want %q", condition, report.Outcome, got, want)
		}
	}
	m := mustLoad(t, r, "export const merge = (v, {isNew}) => isNew ? v[0] : greatest(v), samples = [1, 2]")
	if v := check(t, m).Violation; v == nil || v.Law != laws.Commutative || !v.New {
		t.Errorf("a merge of first writes that depends on their order: %v", v)
	}
}
