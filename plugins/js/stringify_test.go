package js_test

import (
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

func TestEqualDataHasOneText(t *testing.T) {
	r := newRuntime(t)
	// reversed has no literal from which the engine could learn its order.
	const head = `const print = JSON.stringify
		const reversed = v => typeof v === 'object' ? Object.fromEntries(Object.entries(v).reverse().map(([k, x]) => [k, reversed(x)])) : v
		const LOADED = print(reversed(JSON.parse('{"l' + 'ast":0,' + '"one":1}')))
		const withoutA = (name, x) => name === 'a' ? undefined : x
		`
	for expression, want := range map[string]string{
		"[v, reversed(v), v].map(x => print(x))":            `{"a":1,"b":{"é":2,"ü":3}}`,
		"[reversed(v), v, reversed(v)].map(print)":          `{"b":{"ü":3,"é":2},"a":1}`,
		"[reversed(v), v].map(x => print([x], withoutA))":   `[{"b":{"ü":3,"é":2}}]`,
		"[reversed(v.b), v.b].map(x => print(x, null, 1))":  `{\n "ü": 3,\n "é": 2\n}`,
		"[reversed(v.b), { toJSON: () => v.b }].map(print)": `{"ü":3,"é":2}`,
		"[LOADED, print(reversed(JSON.parse(LOADED)))]":     `{"one":1,"last":0}`,
		"[print(reversed(v), null, 1) && print(v)]":         `{"a":1,"b":{"é":2,"ü":3}}`,
	} {
		m := mustLoad(t, r, head+"export const merge = ([v]) => v.b ? [...new Set("+expression+")] : v")
		want = `["` + strings.ReplaceAll(want, `"`, `\"`) + `"]`
		if got, err := merge(t, m, "", "", `{"a":1,"b":{"é":2,"ü":3}}`, `{}`); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", expression, got, err, want)
		}
	}
}

func TestTextsEndWithTheirCall(t *testing.T) {
	m := mustLoad(t, newRuntime(t), `export const merge = ([v, isReversed]) =>
		JSON.stringify(isReversed === true ? Object.fromEntries(Object.entries(v).reverse()) : v)`)
	for _, c := range [][2]string{{"true", `"{\"b\":2,\"a\":1}"`}, {"false", `"{\"a\":1,\"b\":2}"`}} {
		if got, err := merge(t, m, "", "", `{"a":1,"b":2}`, c[0]); err != nil || got != c[1] {
			t.Errorf("got %s, %v; want %s", got, err, c[1])
		}
	}
}

// The texts of a call stay in memory only if their order is not that of the arguments.
func TestTextsOfArgumentsTakeNoMemory(t *testing.T) {
	m := mustLoad(t, newRuntime(t), `export function merge([v, times]) {
		for (v.n = 0; v.n < times; v.n++) JSON.stringify(v)
		return 0
	}`)
	memory := func(times string) uint64 {
		value := `{"n":0,"text":"` + strings.Repeat("x", 100_000) + `"}`
		_, cost, err := m.Merge(t.Context(), resolver.Request{Siblings: []resolver.Sibling{{Value: []byte(value), TimeMs: 1}, {Value: []byte(times), TimeMs: 2}}}, 0)
		assert.OK(t, err)
		return cost.MemoryBytes
	}
	if few, many := memory("2"), memory("20"); many > few+1<<20 {
		t.Errorf("2 texts take %d bytes, and 20 take %d", few, many)
	}
}

// In each script, @ stands for the places of a comment. The literal after the code must count, and none in a comment.
func TestCommentsChangeNoOrder(t *testing.T) {
	r := newRuntime(t)
	const decoy = "{ a: 0, c: 0, b: 0 }"
	comments := []string{"/* " + decoy + " */", "// it's " + decoy + "\n", "/*/ ` " + strings.Repeat(decoy, 20) + " **/", "// " + decoy + "\r", "// " + decoy + "\u2028"}
	for _, code := range []string{
		"@",
		"#!" + decoy + "\n@",
		`let s = 'http://x', u = "/*", w = '\'//' + "\\"; @`,
		"let s = 'a\\\r\n//'; @",
		"let s = `//${ @ `/*${ {}.x @ }` }'\n//\\``; @",
		`let p = /[/*'"]\/\//g, q = [/'/, /\/*/]; @`,
		`let f = x => { if (f(x)) @ /'/.test(x); else /"/.test(x); return @ /'/ }; @`,
		"let n = 4 @ / 2; @ n = (n) / 2; @ n = [n][0] / 2; @ n = n++ / 2; @ n = 1./2; @ n = '4' / 2; @ n = `4` / 2; @ n = n.in / 2; @",
		"function f() {} /'/.test(''); @",
	} {
		for i, comment := range comments {
			if testing.Short() && i != 1 && code != "@" {
				continue
			}
			script := code + " const make = x => (@{ @ c: x @ + 1, b @ : x, a: x @ })\n" +
				"export const merge = ([v]) => Object.entries(v).join(' ') // " + decoy
			m := mustLoad(t, r, strings.ReplaceAll(script, "@", comment))
			if got, err := merge(t, m, "", "", `{"a":1,"b":2,"c":3}`, `{}`); err != nil || got != `"c,3 b,2 a,1"` {
				t.Errorf("%q with %.30q: got %s, %v", code, comment, got, err)
			}
			assert.OK(t, m.Close(t.Context()))
		}
	}
}

// FuzzComments passes any text to the lexer, which runs before the engine has checked the syntax.
func FuzzComments(f *testing.F) {
	for _, text := range []string{"", "`${", "`{", "'\\", "/[\\", "/*/", "})) /", "#!", "//\xe2", "((({{{"} {
		f.Add(text)
	}
	r := newRuntime(f)
	f.Fuzz(func(t *testing.T, text string) {
		_, err := load(t, r, "throw new Error('loaded')\n"+text)
		if err == nil || (!strings.Contains(err.Error(), "merge.js") && !strings.Contains(err.Error(), "module")) {
			t.Errorf("got %v, want an error of the script", err)
		}
	})
}

func TestCheckWarnsOfReplacedText(t *testing.T) {
	const script = `
		export const samples = [1, 2, 3].map(n => ({ data: { title: 'Tea', body: 'green' }, n, m: n %% 2 }))
		const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)
		const sum = text => [...text].reduce((h, c) => (h * 31 + c.charCodeAt(0)) %% 1000003, 7)
		const sorted = v => Object.fromEntries(Object.entries(v).sort())
		const reversed = v => Object.fromEntries(Object.entries(v).reverse())
		const compute = (a, b) => %s
		%s`
	const (
		inMerge3 = "export const merge3 = (base, a, b) => ({ ...mergeFields([a, b], base), x: compute(a.data, b.data) })"
		inMerge  = "export const merge = all => ({ ...mergeFields(all), x: compute(all[0].data, all[0].data) })"
		inUpdate = `export const merge3 = (base, a, b) => mergeFields([a, b], base), operations = [{}]
			export const update = (v = samples[0]) => ({ ...v, x: compute(v.data, v.data) })`
		hash = "same(a, b) ? sum(JSON.stringify(sorted(a))) : 0"
	)
	r := newRuntime(t)
	for i, c := range []struct {
		compute, entry string
		warns          bool
	}{
		{hash, inMerge3, true},
		{"same(a, reversed(b))", inMerge3, false},
		{hash, inMerge, true},
		{hash, inUpdate, true},
		{"same(a, b) ? sum(JSON.stringify(a, Object.keys(a).sort())) : 0", inMerge3, false},
		{"sum(JSON.stringify(sorted(a))) + same(a, b)", inMerge3, false},
		{"sum(JSON.stringify(a)) + same(a, b)", inMerge3, false},
	} {
		if testing.Short() && i > 1 {
			break
		}
		report := checkWithFindings(t, r, fmt.Sprintf(script, c.compute, c.entry))
		got := strings.Join(report.Findings, "\n")
		if report.Violation != nil || strings.Contains(got, "JSON.stringify has taken from an equal object") != c.warns {
			t.Errorf("%s in %.22s: got %v and the findings %q", c.compute, c.entry, report.Violation, got)
		}
	}
}
