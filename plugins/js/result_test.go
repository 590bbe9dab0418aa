package js_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"dynamo/resolver"
)

// evaluator returns a function that evaluates an expression as the result of a merge.
func evaluator(t *testing.T, r *resolver.Runtime) func(expression string) (string, error) {
	m := mustLoad(t, r, "export const merge = v => eval(v[0])")
	return func(expression string) (string, error) {
		return merge(t, m, "application/json", "", fmt.Sprintf("%q", "("+expression+")"), "0")
	}
}

func TestOrder(t *testing.T) {
	eval := evaluator(t, newRuntime(t))
	for expression, want := range map[string]string{
		`greatest([['Zoe', '2020-01-01'], ['Amy', '2026-01-01']], v => new Date(v[1]))[0]`: `"Amy"`,

		`greatest(['9', '10'], BigInt)`:                      `"10"`,
		`String(greatest([2 ** 53, 2n ** 53n + 1n, 1n]))`:    `"9007199254740993"`,
		`greatest([new Set([1]), new Set([2])])`:             `[2]`,
		`greatest([1, 2].map(n => new Map([['a', n]])))`:     `{"a":2}`,
		`greatest([new Number(1), new Number(2)])`:           `2`,
		`new Set([new Date(2), new Date(1), new Date(2)])`:   `["1970-01-01T00:00:00.001Z","1970-01-01T00:00:00.002Z"]`,
		`new Set([{b: 1}, {a: 2}, {a: 1, b: 1}, {a: 1}, 0])`: `[0,{"a":1},{"a":1,"b":1},{"a":2},{"b":1}]`,
	} {
		if got, err := eval(expression); err != nil || got != want {
			t.Errorf("%s = %s, %v; want %s", expression, got, err, want)
		}
	}
}

func TestResultsMatchStringify(t *testing.T) {
	eval := evaluator(t, newRuntime(t))
	for _, expression := range []string{
		`[new Number(3), new String('a'), new Boolean(false), new Date(0), /a/]`,
		`[new Proxy([1], {}), new Proxy({a: 1}, {}), new Uint8Array(2)]`,
		`{toJSON: {a: 1}}`,
		`{a: {toJSON: key => key}, b: [{toJSON: key => key}], c: {toJSON() {}}}`,
		`{a: 1, toJSON() { return this }}`,
		`Object.assign([1], {toJSON: () => 2})`,
		`[undefined, () => 1, , -0, 0, -2147483648, 2147483647, 1.5, '\ud800']`,
	} {
		got, err := eval(expression)
		quoted, _ := eval("JSON.stringify(" + expression + ")")
		var want string
		if err != nil || json.Unmarshal([]byte(quoted), &want) != nil || got != want {
			t.Errorf("%s = %s, %v; want %s", expression, got, err, want)
		}
	}
}

func TestExceptionsRefuseTheMerge(t *testing.T) {
	eval := evaluator(t, newRuntime(t))
	for _, c := range [][2]string{
		{`{a: 1, get total() { throw 'boom' }}`, "boom"},
		{`Object.defineProperty([1], 0, {get() { throw 'boom' }})`, "boom"},
		{`{get toJSON() { throw 'boom' }}`, "boom"},
		{`{toJSON() { throw 'boom' }}`, "boom"},
		{`new Proxy({}, {ownKeys() { throw 'boom' }})`, "boom"},
		{`{get a() { throw Object.create(null) }}`, "cannot be printed"},
		{`{get a() { throw '' }}`, ""},
		{`{a: new Map([[1, 2]]).values()}`, "iterator"},
		{`[function* () { yield 1 }()]`, "iterator"},
		{`{a: new ArrayBuffer(1)}`, "ArrayBuffer"},
		{`{a: new Date('31.12.2026')}`, "invalid Date"},
		{`{a: Promise.resolve(1)}`, "Promise"},
		{`new Map([[1, 'a'], ['1', 'b']])`, "two keys of a Map"},
		{`greatest([1, 2], () => NaN)`, "cannot order NaN"},
		{`greatest(['x', 'y'], v => new Date(v))`, "cannot order Invalid Date"},
		{`greatest([/a/, /b/])`, "cannot order"},
		{`new Set([() => 1, () => 2])`, "cannot order"},
	} {
		if got, err := eval(c[0]); resolver.CodeOf(err) != resolver.CodeGuestError || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s = %s, %v; want the error %q", c[0], got, err, c[1])
		}
	}
}

// TestOutOfMemory leaves less and less memory for the result. The merge must be correct or fail.
func TestOutOfMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	limits := testLimits()
	limits.MemoryBytes, limits.Fuel = 4<<20, 1<<40
	m := mustLoad(t, runtimeWith(t, limits), `let ballast
		export function merge([size], {siblings}) {
			const s = 'ü'.repeat(60000), result = siblings[0].type === 'text/plain' ? s : {[s]: [s]}
			ballast = new ArrayBuffer(+size)
			return result
		}`)
	s := strings.Repeat("ü", 60000)
	for contentType, want := range map[string]string{"text/plain": s, "application/json": `{"` + s + `":["` + s + `"]}`} {
		merged, refused := 0, 0
		for size := 0; size < 3<<20; size += 48 << 10 {
			switch got, err := merge(t, m, contentType, "", fmt.Sprint(size), "0"); {
			case err == nil && got == want:
				merged++
			case resolver.CodeOf(err) == resolver.CodeGuestError && strings.Contains(err.Error(), "out of memory"):
				refused++
			default:
				t.Errorf("%s with %d bytes in use: %.40q, %v", contentType, size, got, err)
			}
		}
		if merged == 0 || refused == 0 {
			t.Errorf("%s: %d merged and %d refused; want some of each", contentType, merged, refused)
		}
	}
}

// FuzzUpdate checks that an operation passes through the engine unchanged, or is refused.
func FuzzUpdate(f *testing.F) {
	for _, seed := range []string{`{"b":[1.5,null,-7],"a":"\u00e9\n"}`, `{"toJSON":{},"__proto__":1}`, `1e-320`, `"\`, ``} {
		f.Add([]byte(seed))
	}
	m := mustLoad(f, newRuntime(f), mergeGreatest+"export const update = (value, op) => op")
	f.Fuzz(func(t *testing.T, op []byte) {
		resp, _, err := m.Update(t.Context(), resolver.UpdateRequest{Value: resolver.Sibling{Deleted: true}, Operation: op}, 0)
		if err != nil {
			return
		}
		var got, want any
		if json.Unmarshal(resp.Payload, &got) != nil {
			t.Fatalf("%q became invalid JSON: %q", op, resp.Payload)
		}
		// encoding/json replaces lone surrogates, which can make two keys equal.
		if json.Unmarshal(op, &want) == nil && !strings.Contains(string(resp.Payload), `\ud`) && !reflect.DeepEqual(got, want) {
			t.Fatalf("%q became %q", op, resp.Payload)
		}
	})
}

func TestTypoInMergeOfThreeSiblings(t *testing.T) {
	_, err := load(t, newRuntime(t), "export const merge = v => v.length > 2 ? typo() : greatest(v)")
	if err == nil || !strings.Contains(err.Error(), "typo is not defined") {
		t.Errorf("got %v, want the undefined name", err)
	}
}
