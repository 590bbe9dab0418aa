package js_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/guest/exact"
)

// entriesOf prints a value without the help of JSON.stringify, in the order in which the script has got its fields.
const entriesOf = `const entries = v => Array.isArray(v) ? '[' + v.map(entries) + ']'
	: v && typeof v === 'object' ? '{' + Object.keys(v).map(k => JSON.stringify(k) + ':' + entries(v[k])) + '}' : JSON.stringify(v)
`

func TestArgumentsHaveOneOrder(t *testing.T) {
	m := mustLoad(t, newRuntime(t), entriesOf+`
		export const merge = values => values.map(entries)
		export const update = (value, operation) => [value, operation].map(entries)
		export const samples = [{ b: 1, a: 2 }, { b: 3, a: 4 }]`)
	deep := func(leaf string) string { return strings.Repeat(`{"z":0,"a":`, 30) + leaf + strings.Repeat("}", 30) }
	for written, want := range map[string]string{
		`{"b":1,"a":[{"d":0,"c":0}]}`:                   `{"a":[{"c":0,"d":0}],"b":1}`,
		"\ufeff {\n\"b\" : 1.0 ,\t\"a\" : 1e1\r\n} ":    `{"a":10,"b":1}`,
		`{"\u007a":1,"b":"\u00e9\/","\u0061":3}`:        `{"a":3,"b":"é/","z":1}`,
		`{"\ud83d\ude00":1,"\uffee":2,"\u00E9":3,"":4}`: "{\"\":4,\"é\":3,\"\uffee\":2,\"😀\":1}",
		`{"b":1,"a":1,"\u0062":2,"a":3}`:                `{"a":3,"b":2}`,
		`{"b":0,"10":0,"9":0,"09":0,"-1":0}`:            `{"9":0,"10":0,"-1":0,"09":0,"b":0}`,
		`{"b":"},\"{","a\\":"]"}`:                       `{"a\\":"]","b":"},\"{"}`,
		deep(`{}`):                                      strings.Repeat(`{"a":`, 30) + "{}" + strings.Repeat(`,"z":0}`, 30),
	} {
		merged, err := merge(t, m, "", "", written, want)
		assert.OK(t, err)
		updated, _, err := m.Update(t.Context(), resolver.UpdateRequest{Value: resolver.Sibling{Value: []byte(written)}, Operation: []byte(written)}, 0)
		assert.OK(t, err)
		for _, result := range []string{merged, string(updated.Payload)} {
			var seen [2]string
			assert.OK(t, json.Unmarshal([]byte(result), &seen))
			if seen != [2]string{want, want} {
				t.Errorf("%s: the script sees %s, want %s", written, seen, want)
			}
		}
	}
}

func TestArgumentsEqualOwnObjects(t *testing.T) {
	r := newRuntime(t)
	const literal = `{ title: '', done: false, size: { w: 1, h: -2.5 } }`
	for name, c := range map[string]struct{ head, isDefault string }{
		"constant":           {"const D = " + literal, "JSON.stringify(v) === JSON.stringify(D)"},
		"own serializer":     {entriesOf + "const D = " + literal, "entries(v) === entries(D)"},
		"default parameter":  {entriesOf + "const f = (v, base = " + literal + ") => entries(v) === entries(base)", "f(v)"},
		"empty":              {entriesOf + "export const empty = " + literal, "entries(v) === entries(empty)"},
		"comments":           {entriesOf + "const W = 1, D = {\n'title': ``, // it's {\ndone: !1, /* } */ size: { w: W, h: -2.5, },\n}", "entries(v) === entries(D)"},
		"string":             {"", `JSON.stringify(v) === '{"title":"","done":false,"size":{"w":1,"h":-2.5}}'`},
		"string with quotes": {"", `JSON.stringify([v]) === "[{\"title\":\"\",\"done\":false,\"size\":{\"w\":1,\"h\":-2.5}}]"`},
		"text from loading":  {"const w = 1, T = JSON.stringify({ title: ''.trim(), done: false, size: { w, h: -2.5 } })", "JSON.stringify(v) === T"},
		"built first":        {"", "JSON.stringify({ title: v.title, done: v.done, size: { w: 1 * 1, h: -2.5 } }) === JSON.stringify(v)"},
		"built later":        {"", "JSON.stringify(v) === JSON.stringify({ ...{ title: '' }, ...v })"},
		"variables":          {entriesOf + "const title = '', done = false, w = 1, h = -2.5, D = { title, done, size: { w, h } }", "entries(v) === entries(D)"},
		"factory":            {entriesOf + "const make = (w, h) => ({ title: ['', '}'][0], done: w < h, size: { w: Math.max(w, 0), h } })", "entries(v) === entries(make(1, -2.5))"},
		"after a pattern":    {entriesOf + "const f = v => { const { done, size, title } = v; return { title, done, size } }", "entries(v) === entries(f(v))"},
		"constant is first":  {entriesOf + "const f = ({ size, done, title }) => 0, D = " + literal, "entries(v) === entries(D)"},
		"largest defaults":   {"const A = { size: null }, D = { title: '', size: null }", "JSON.stringify(v) === JSON.stringify({ ...D, ...v })"},
		"indented":           {"const { stringify } = JSON", "stringify(v) && stringify(v, null, 2) === stringify({ title: '', ...v }, null, 2) && stringify(v, null, 2).endsWith('\\n}')"},
		"map":                {"", "new Set([v, { title: '', ...v }].map(JSON.stringify)).size === 1"},
	} {
		m := mustLoad(t, r, c.head+"\nexport const merge = values => values.map(v => "+c.isDefault+")")
		got, err := merge(t, m, "application/json", "",
			`{"title":"","done":false,"size":{"w":1,"h":-2.5}}`, `{"done":false,"size":{"h":-2.5,"w":1},"title":""}`, `{"done":1,"title":"", "size":{"w":1,"h":-2.5}, "done":false}`)
		if err != nil || got != "[true,true,true]" {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

// A script may store or hash the text of an object that it has built, unless it has printed equal data before. A list
// of names gives that order in any case.
func TestStringifyIsUnchanged(t *testing.T) {
	r := newRuntime(t)
	for _, c := range []struct{ contentType, expression, want string }{
		{"application/json", "JSON.stringify(v) && JSON.stringify({ b: v.b, a: v.a })", strconv.Quote(`{"b":1,"a":2}`)},
		{"application/json", "JSON.stringify(v) && JSON.stringify(v, ['b', 'a'])", strconv.Quote(`{"b":1,"a":2}`)},
		{"application/json", "JSON.stringify({ b: 1, a: 2 }) && JSON.stringify(v, Object.keys(v).sort())", strconv.Quote(`{"a":2,"b":1}`)},
		{"application/json", "JSON.stringify({ b: 1, a: 3 }) && JSON.stringify(Object.fromEntries(Object.entries(v).sort()))", strconv.Quote(`{"a":2,"b":1}`)},
		{"text/plain", "JSON.stringify(JSON.parse(v)) + JSON.stringify(JSON.parse(w))", `{"b":1,"a":2}{"a":2,"b":1}`},
	} {
		got, err := merge(t, mustLoad(t, r, "export const merge = ([v, w]) => "+c.expression), c.contentType, "", `{"b":1,"a":2}`, `{"a":2,"b":1}`)
		if err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.expression, got, err, c.want)
		}
	}
}

func TestValidateSeesOrderOfClient(t *testing.T) {
	r := newRuntime(t)
	const check = "const check = ({ data, text }) => { if (JSON.stringify(data) !== text) throw new Error('wrong text') }\n"
	signed := func(data, text string) string { return fmt.Sprintf(`{"text":%q,"data":%s}`, text, data) }
	valid := func(data string) string { return signed(data, data) }
	base, older, newer := valid(`{"b":1,"a":1}`), valid(`{"a":1,"b":1}`), valid(`{"b":2,"a":1}`)

	m := mustLoad(t, r, check+entriesOf+"export const merge3 = (base, older, newer) => entries(older.data) === entries(base.data)\nmerge3.validate = check")
	for value, isValid := range map[string]bool{base: true, older: true, signed(`{"b":1,"a":1}`, `{"a":1,"b":1}`): false} {
		if _, _, err := m.Validate(t.Context(), "ks", nil, resolver.Sibling{Value: []byte(value)}); (err == nil) != isValid {
			t.Errorf("validate %s: got %v", value, err)
		}
	}
	if got, err := merge(t, m, "", base, older, newer); err != nil || got != "true" {
		t.Errorf("merge: got %s, %v", got, err)
	}
	if _, err := merge(t, m, "", "", base, newer); err != nil {
		t.Errorf("merge without a base: %v", err)
	}
	if _, err := merge(t, m, "", base, older, signed(`{"b":2,"a":1}`, "")); err == nil || !strings.Contains(err.Error(), "wrong text") {
		t.Errorf("merge of an invalid value: got %v", err)
	}

	// Without validate, a PUT is tested by a merge with itself.
	m = mustLoad(t, r, check+"export const merge3 = (base, older, newer) => (check(newer), newer)")
	v := []byte(base)
	_, _, err := m.Merge(t.Context(), resolver.Request{Siblings: []resolver.Sibling{{Value: v, Ancestor: true}, {Value: v}, {Value: v}}}, 0)
	assert.OK(t, err)
}

// FuzzOrder compares the ordered arguments with the same text as written, which the engine's own parser reads.
func FuzzOrder(f *testing.F) {
	for _, text := range []string{
		`{"b":1,"a":[{"d":"\"}","c":{}}], "\u0061":2}`, `{"y":1,"x":2,"y":3}`, `{"b":1,"a":2,}`, `{"b":[1},"a":2]`, `{"b":1 "a":2}`, `{"b":1,"a":"\`, `{"b":1,"`,
		`{"\ud800":1,"\ud83d\ude00":2,"\u12":3}`, "{\"b\":1,\n\"a\":x}", "x" + strings.Repeat(`{"a":`, 5000),
	} {
		f.Add([]byte(text))
	}
	m, err := load(f, newRuntime(f), entriesOf+"const own = { y: 0, x: 0 }\nexport const merge = ([v]) => [v, entries(v)]")
	assert.OK(f, err)
	f.Fuzz(func(t *testing.T, text []byte) {
		run := func(text []byte, timeMs uint64) (result [2]json.RawMessage, err error) {
			s := resolver.Sibling{Value: text, ContentType: "application/json", TimeMs: timeMs}
			resp, _, err := m.Merge(t.Context(), resolver.Request{Siblings: []resolver.Sibling{s, s}}, 0)
			if err == nil {
				err = json.Unmarshal(resp.Payload, &result)
			}
			return result, err
		}
		got, err := run(text, 1)
		want, wantErr := run(text, 0)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !bytes.Equal(got[0], want[0]) {
			t.Fatalf("%q: got %s, %v; want %s, %v", text, got[0], err, want[0], wantErr)
		}
		if canonical, invalid := exact.Canonical(text); err == nil && invalid == nil {
			if other, err := run(canonical, 1); err == nil && !bytes.Equal(got[1], other[1]) {
				t.Fatalf("%q looks like %s, but %s like %s", text, got[1], canonical, other[1])
			}
		}
	})
}

// FuzzLiterals passes any text to the search for object literals. It must end, and leave the data of the arguments alone.
func FuzzLiterals(f *testing.F) {
	for _, text := range []string{`{b:1,a:[{c:'\'',"\u12":X}],b:2}`, `'[{\"b\":1,\"a`, "{b:1,a:/*", "{b,a:f(x,'}", "{b,...a}{a:{b,a}}", "{b:1,a:'\\", strings.Repeat("[{a:", 2000)} {
		f.Add(text)
	}
	r := newRuntime(f)
	f.Fuzz(func(t *testing.T, text string) {
		comment := strings.NewReplacer("\n", " ", "\r", " ", "\u2028", " ", "\u2029", " ", "\x00", " ").Replace(strings.ToValidUTF8(text, " "))
		template := "String.raw`" + strings.NewReplacer("`", " ", "$", " ").Replace(comment) + " `\n"
		m, err := load(t, r, entriesOf+template+"export const merge = ([v, w]) => [v, entries(v) === entries(w)] // "+comment)
		assert.OK(t, err)
		defer func() { assert.OK(t, m.Close(t.Context())) }()
		if got, err := merge(t, m, "", "", `{"b":1,"a":2,"b":3}`, `{"a":2,"b":3}`); err != nil || got != `[{"a":2,"b":3},true]` {
			t.Errorf("got %s, %v", got, err)
		}
	})
}
