package js_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

// runner returns a function that runs statements inside a merge.
func runner(t *testing.T) func(code string) (resolver.Outcome, error) {
	m := mustLoad(t, newRuntime(t), "export const merge = v => { eval(v[0]); return 1 }")
	return func(code string) (resolver.Outcome, error) {
		value, err := json.Marshal(code)
		assert.OK(t, err)
		sibling := resolver.Sibling{Value: value, ContentType: "application/json"}
		ctx := resolver.WithPurpose(t.Context(), resolver.PurposeTry)
		_, outcome, err := m.Merge(ctx, resolver.Request{Siblings: []resolver.Sibling{sibling, sibling}}, 0)
		return outcome, err
	}
}

// writtenTimes maps times, as other languages write them, to their milliseconds since 1970.
func writtenTimes() map[string]int64 {
	layouts := []string{
		time.RFC3339Nano, time.RFC1123Z, time.RFC822Z, time.RubyDate,
		"2006-01-02 15:04:05-07:00", "2006-01-02 15:04:05.000000-07:00", "2006-01-02 15:04-07:00", // Python
		"2006-01-02 15:04:05-0700", "2006/01/02 15:04:05-0700", "Mon Jan 2 15:04:05-0700 2006", // strftime
		"2006-01-02 15:04:05-07", "2006-01-02 15:04:05.999999-07", // PostgreSQL
		"2006-01-02 15:04:05.999999999 -0700 -0700", "2006-01-02 15:04:05Z07:00", // Go
		"2006-01-02 15:04:05 -0700", "2006-01-02 15:04:05.999999999 -0700", // Ruby
		"2006-01-02T15:04Z07:00", "2006-01-02 15:04Z07:00", "2006-01-02T15:04:05.000-0700", // Java
		"Mon Jan 02 15:04:05 GMT-07:00 2006",
	}
	times := make(map[string]int64)
	for _, layout := range layouts {
		for i, minutes := range []int{-12 * 60, -5 * 60, -210, 0, 60, 345, 14 * 60} {
			zone := time.FixedZone("", minutes*60)
			text := time.Date(1995+7*i, time.Month(12-i), 31-5*i, 4*i, 9*i, 8*i, 123456789*i, zone).Format(layout)
			parsed, _ := time.Parse(layout, text) // drops what the layout does not show
			times[text] = parsed.UnixMilli()
		}
	}
	return times
}

func TestTimesWithOffsets(t *testing.T) {
	eval := evaluator(t, newRuntime(t))
	for text, ms := range writtenTimes() {
		got, err := eval(fmt.Sprintf("[+new Date(%q), Date.parse(%[1]q)]", text))
		if want := fmt.Sprintf("[%d,%[1]d]", ms); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestPrinting(t *testing.T) {
	run := runner(t)
	for _, c := range [][2]string{
		{`console.log('a', 1, {b: ['c', null, true]}); console.error(2)`, "a 1 {\"b\":[\"c\",null,true]}\n2"},
		{`console.log({n: 1n}, [NaN, undefined, Symbol('s')])`, `{"n":1n} [NaN,undefined,Symbol(s)]`},
		{`console.log(new Map([[1, new Set(['a'])]]), Uint8Array.of(1, 2))`, `Map{1:Set["a"]} Uint8Array[1,2]`},
		{`const a = {n: 1}; a.all = new Set([a]); console.log(a)`, `{"n":1,"all":Set[[Circular]]}`},
		{`const a = Object.create(null); console.log([a, a])`, `[{},{}]`},
		{`console.log(new Date(0), new Date(NaN))`, `"1970-01-01T00:00:00.000Z" "Invalid Date"`},
		{`console.log([new RangeError('x'), /a/g])`, `[RangeError: x,/a/g]`},
		{`console.log({get a() { throw null }}, 2)`, `{[cannot be printed] 2`},
		{`const p = Proxy.revocable({}, {}); p.revoke(); console.log(p.proxy)`, `[cannot be printed]`},
		{`const i = [7].values(); console.log(i); console.log(...i)`, "{}\n7"},
		{`console.assert(true, 1); console.assert(false, 2)`, `Assertion failed: 2`},
		{`console.count(); console.count(); console.time(); console.table([1])`, "default 1\ndefault 2\n[1]"},
	} {
		if got, err := run(c[0]); err != nil || got.Output != c[1] {
			t.Errorf("%s prints %q, %v; want %q", c[0], got.Output, err, c[1])
		}
	}
}

func TestPrintingIsBounded(t *testing.T) {
	run := runner(t)
	for _, code := range []string{
		`let a = {}; for (let i = 0; i < 500; i++) a = {a}; console.log(a)`,
		`let a = []; for (let i = 0; i < 50; i++) a = [a, a, a]; console.log(a)`,
		`console.log(new Array(1e9))`,
		`console.log(new Uint8Array(1e6))`,
		`const a = ['x'.repeat(5e4)]; for (let i = 0; i < 500; i++) console.log(a)`,
	} {
		got, err := run(code)
		if err != nil || got.Output == "" || got.Fuel > testLimits().Fuel/4 {
			t.Errorf("%s prints %.40q with %d units of fuel, %v", code, got.Output, got.Fuel, err)
		}
	}
}

func TestIgnoredLocalesWarn(t *testing.T) {
	run := runner(t)
	for _, c := range []struct{ value, method, plain, locale string }{
		{`'1.9'`, "localeCompare", `'1.10',`, `'en'`},
		{`'1.9'`, "localeCompare", `'1.10',`, `undefined, {numeric: true}`},
		{`'i'`, "toLocaleUpperCase", ``, `'tr'`},
		{`'I'`, "toLocaleLowerCase", ``, `'tr'`},
		{`1.5`, "toLocaleString", ``, `'de'`},
		{`1000n`, "toLocaleString", ``, `'de'`},
		{`[1.5]`, "toLocaleString", ``, `'de'`},
		{`new Date(0)`, "toLocaleString", ``, `'de'`},
		{`new Date(0)`, "toLocaleDateString", ``, `undefined, {timeZone: 'Asia/Tokyo'}`},
		{`new Date(0)`, "toLocaleTimeString", ``, `[], {timeZone: 'Asia/Tokyo'}`},
	} {
		call := c.value + "." + c.method + "(" + c.plain
		if got, err := run(call + ")"); err != nil || got.Output != "" {
			t.Errorf("%s) prints %q, %v; want nothing", call, got.Output, err)
		}
		call += c.locale + ");"
		got, err := run("console.log('x'.repeat(5000));" + call + call)
		if err != nil || strings.Count(got.Output, "warning: "+c.method+" ignores") != 1 {
			t.Errorf("%s prints %.200q, %v; want one warning", call, got.Output, err)
		}
	}
}

// The depths are those of docs/reference/functions.md.
func TestCallDepth(t *testing.T) {
	run := runner(t)
	for recursion, depth := range map[string]int{
		"f(n - 1)":                            280,
		"[n].map(v => f(v - 1))":              80,
		"[n].reduce((sum, v) => f(v - 1), 0)": 80,
		"[n].flatMap(v => f(v - 1))":          80,
		"new Set([n]).forEach(v => f(v - 1))": 80,
	} {
		function := "const f = n => n && [" + recursion + "];"
		if _, err := run(fmt.Sprintf("%s f(%d)", function, depth)); err != nil {
			t.Errorf("%d levels of %s: %v", depth, recursion, err)
		}
		// If a script could catch this, nodes with different limits would return different values.
		got, err := run(function + "try { f(-1) } catch {}")
		if resolver.CodeOf(err) != resolver.CodeStack || got.Fuel > testLimits().Fuel/10 {
			t.Errorf("endless %s: got %v after %d units of fuel", recursion, err, got.Fuel)
		}
	}
}
