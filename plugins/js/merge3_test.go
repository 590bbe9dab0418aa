package js_test

import (
	"strings"
	"testing"

	"dynamo/resolver"
)

// TestMerge3Libraries in cmd/dynamo tests the behavior that scripts share with the other languages.

func TestMerge3Export(t *testing.T) {
	r := newRuntime(t)
	const merge3 = "export const merge3 = (base, older, newer) => newer\n"
	for script, want := range map[string]bool{
		merge3:                           true,
		merge3 + "export default merge3": true,
		merge3 + mergeGreatest:           false,
		merge3 + "export default v => greatest(v)": false,

		"export default function merge3(base, older, newer) { return newer }":      true,
		"export default function merge3(base = {}, older, newer) { return newer }": true,
		"const merge3 = (base, older, newer) => newer; export default merge3":      true,
		"export default function merge3(values, about) { return values[0] }":       false,
		"export default (values, about, depth) => values[0]":                       false,
	} {
		if got := mustLoad(t, r, script).IsMerge3(); got != want {
			t.Errorf("%s: IsMerge3() = %t", script, got)
		}
	}
}

func TestUnnamedThreeWayDefaultGetsAdvice(t *testing.T) {
	r := newRuntime(t)
	for _, script := range []string{
		"export default (base, older, newer) => newer",
		"export default function (base = {}, older, newer) { return { n: older.n + newer.n } }",
	} {
		_, err := merge(t, mustLoad(t, r, script), "application/json", "", `{"n":1}`, `{"n":2}`)
		if err == nil || !strings.Contains(err.Error(), "unless it is named merge3") {
			t.Errorf("%s: got %v", script, err)
		}
	}
}

func TestMerge3(t *testing.T) {
	r := newRuntime(t)
	const (
		head   = "export const merge3 = (base, older, newer) => "
		sum    = head + "({ n: older.n + newer.n - base.n })"
		counts = head + "Object.fromEntries(Object.keys(newer).map(k => [k, older[k] + newer[k] - base[k]]).filter(([, n]) => n))"
	)
	for name, c := range map[string]struct{ script, base, older, newer, want, refusal string }{
		"reformatted side is unchanged":     {head + "0", `{"a":1,"b":[2]}`, `{"a":5}`, `{"b": [2.0], "a": 1}`, `{"a":5}`, ""},
		"array differs from object":         {head + "0", `[]`, `1`, `{}`, `0`, ""},
		"null is a base":                    {head + "[base, older, newer]", `null`, `1`, `2`, `[null,1,2]`, ""},
		"delete":                            {head + "DELETE", `0`, `1`, `2`, "deleted", ""},
		"arguments are copies":              {head + "{ newer.n++; return newer }", "", `{"n":5}`, `{"n":1}`, `{"n":1}`, ""},
		"value that gives NaN":              {sum, "", `{}`, `{"n":1}`, "", "NaN"},
		"no result":                         {head + "{}", `0`, `1`, `2`, "", "merge3 returned nothing"},
		"unknown field":                     {sum, `{"n":1}`, `{"n":2,"note":"x"}`, `{"n":3}`, "", `would drop the field "note"`},
		"unknown field that a side removed": {sum, `{"n":1,"note":"x"}`, `{"n":2,"note":"x"}`, `{"n":3}`, `{"n":4}`, ""},
		"field that the script removes":     {counts, `{"tea":2}`, `{"tea":1}`, `{"tea":1}`, `{}`, ""},
		"converted field":                   {head + "({ visits: older.n + newer.n - base.n })", `{"n":1}`, `{"n":2}`, `{"n":2}`, `{"visits":3}`, ""},
		"bytes":                             {head + "Uint8Array.of(...older, ...newer)\nexport const valueType = 'bytes'", "o", "a", "b", "ab", ""},
	} {
		got, err := merge(t, mustLoad(t, r, c.script), "application/json", c.base, c.older, c.newer)
		if c.refusal == "" && (err != nil || got != c.want) {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
		if c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %s, %v; want an error with %q", name, got, err, c.refusal)
		}
	}

	newKey := resolver.Request{New: true, Siblings: []resolver.Sibling{{Value: []byte(`{"n":1}`)}, {Value: []byte(`{"n":2}`)}}}
	if got := outcome(mustLoad(t, r, sum).Merge(t.Context(), newKey, 0)); !strings.Contains(got, "base is undefined for a new key") {
		t.Errorf("new key without a default for base: %s", got)
	}
}

func TestValidate(t *testing.T) {
	r := newRuntime(t)
	const merge3 = "export const merge3 = (base, older, newer) => newer\n"
	const hasResult = "validate must return nothing"
	for name, c := range map[string]struct{ validate, value, refusal string }{
		"returns nothing":   {"v => {}", `{"n":1}`, ""},
		"returns the value": {"v => v", `0`, hasResult},
		"returns null":      {"v => v.n && v.n > 0", `{"n":null}`, hasResult},
		"returns NaN":       {"v => +v.n", `{}`, hasResult},
		"returns an error":  {"v => new Error('negative')", `{}`, hasResult},
		"returns a message": {"v => 'negative'", `{}`, hasResult},
		"byte order mark":   {"v => { if (v.n !== 1) throw new Error('not 1') }", "\ufeff" + `{"n":1}`, ""},
		"returns false":     {"v => v.n > 1", `{"n":1}`, hasResult},
		"throws":            {"v => { throw new Error('too few') }", `{}`, "too few"},
		"async":             {"async v => { throw new Error('unseen') }", `{}`, "validate is async"},
		"not JSON":          {"v => {}", `{"n":`, "value:1:"},
		"rounded number":    {"v => {}", `{"n":9007199254740993}`, "cannot hold the number"},
	} {
		m := mustLoad(t, r, merge3+"merge3.validate = "+c.validate)
		resp, _, err := m.Validate(t.Context(), "ks", nil, resolver.Sibling{Value: []byte(c.value), ContentType: "application/json"})
		if (err == nil) != (c.refusal == "") || !strings.Contains(string(resp.Payload), c.refusal) {
			t.Errorf("%s: got %v, want the refusal %q", name, err, c.refusal)
		}
	}
	const samples = "export const samples = [{ n: 1 }, { n: 2 }]\n"
	for validate, want := range map[string]string{
		"{}":                          "must be a function",
		"v => typo(v)":                "typo is not defined",
		"v => v.n && v.n > 0":         hasResult,
		"v => ({ success: v.n > 0 })": hasResult,
	} {
		if _, err := load(t, r, merge3+samples+"merge3.validate = "+validate); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", validate, err, want)
		}
	}

	m := mustLoad(t, r, merge3+"export function validate(operation) { throw new Error('not an operation') }")
	if _, err := merge(t, m, "application/json", "0", "1", "2"); err != nil || m.Validates() {
		t.Errorf("an export named validate is used: %v", err)
	}
}
