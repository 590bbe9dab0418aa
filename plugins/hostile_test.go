package plugins_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/resolver"
)

const mib = 1 << 20

// hostileValues returns values of about size bytes that need much memory, stack or time.
func hostileValues(size int) map[string]string {
	var keys, same, descending strings.Builder
	for i := range size / 16 {
		fmt.Fprintf(&keys, `"%06x":1,`, i*7919%(size/16))
		fmt.Fprintf(&same, `"a":%d,`, i)
		fmt.Fprintf(&descending, `"%06x",`, size-i)
	}
	long := strings.Repeat("x", size/8)
	var prefixes strings.Builder
	for i := range 8 {
		fmt.Fprintf(&prefixes, `"%s%d":1,`, long, 8-i)
	}
	object := func(b *strings.Builder) string { return "{" + strings.TrimSuffix(b.String(), ",") + "}" }
	return map[string]string{
		"unterminated arrays":       strings.Repeat("[", size),
		"unterminated objects":      strings.Repeat(`{"a":`, size/5),
		"nested arrays":             strings.Repeat("[", size/2) + strings.Repeat("]", size/2),
		"many arrays":               "[" + strings.Repeat("[],", size/3) + "[]]",
		"many ones":                 "[" + strings.Repeat("1,", size/2) + "1]",
		"descending strings":        "[" + strings.TrimSuffix(descending.String(), ",") + "]",
		"a huge number":             strings.Repeat("9", size),
		"a tiny number":             "0." + strings.Repeat("0", size) + "1",
		"a number of zeros":         "0." + strings.Repeat("0", size),
		"a huge exponent":           "1e" + strings.Repeat("9", size),
		"many keys":                 object(&keys),
		"duplicate keys":            object(&same),
		"keys with a common prefix": object(&prefixes),
		"a large cart":              `{"items":` + object(&keys) + "}",
		"a large counter":           `{"p":` + object(&keys) + `,"n":` + object(&keys) + "}",
		"a large set":               `{"adds":` + strings.ReplaceAll(object(&keys), "1", `["1"]`) + "}",
		"an unterminated string":    `"` + strings.Repeat("a", size),
		"a string of escapes":       `["` + strings.Repeat(`\u0001`, size/6) + `"]`,
		"invalid UTF-8":             `["` + strings.Repeat("a", size) + "\xff\"]",
		"truncated UTF-8":           "\"\xf0\x9f\x98",
		"spaces":                    strings.Repeat(" ", size),
		"zero bytes":                strings.Repeat("\x00", size),
		"binary":                    strings.Repeat("\xde\xad\xbe\xef", size/4),
	}
}

// Each value must be rejected by the module or merge to valid JSON. The fuel limit is raised so
// that all code is reached; TestDefaultFuel covers the default.
func TestHostileValues(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	limits.Fuel = 1 << 30
	r, err := resolver.New(resolver.Options{Limits: limits})
	assert.OK(t, err)
	defer r.Close(t.Context()) //nolint:errcheck // the test is over
	large, small := hostileValues(testenv.Size(mib/8, mib)), hostileValues(mib/32)
	for _, name := range textPlugins() {
		m, valid := load(t, r, name), readVectors(t, name).Valid
		values := small
		if name == "set-union" { // the plugins share their parser and encoder, and this one also sorts
			values = large
		}
		for what, value := range values {
			got, err := merge(m, valid, value)
			if err != nil && !refused(err) {
				t.Errorf("%s of %s: %v", name, what, err)
			}
			if err == nil && name != "lww" && !json.Valid([]byte(got)) {
				t.Errorf("%s of %s is not valid JSON: %.80q", name, what, got)
			}
		}
	}
}

// With the default limits, values of the sizes in README.md must merge. Hostile values of 1 MiB
// must give valid JSON, be refused or run out of fuel.
func TestDefaultFuel(t *testing.T) {
	r := newRuntime(t)
	var low, high strings.Builder
	for i := range 6900 {
		fmt.Fprintf(&low, `"sku-%07d":%d,`, 2*i, i)
		fmt.Fprintf(&high, `"sku-%07d":%d,`, 2*i+1, i)
	}
	shape := map[string]string{"cart": `{"items":{%s}}`, "pn-counter": `{"p":{%s}}`, "json-merge": `{%s}`}
	bad := hostileValues(mib)
	for _, name := range textPlugins() {
		m, valid := load(t, r, name), readVectors(t, name).Valid
		if s := shape[name]; s != "" {
			a, b := fmt.Sprintf(s, strings.TrimSuffix(low.String(), ",")), fmt.Sprintf(s, strings.TrimSuffix(high.String(), ","))
			if _, err := merge(m, a, b); err != nil {
				t.Errorf("%s of %d and %d bytes: %v", name, len(a), len(b), err)
			}
		}
		if name != "json-merge" && name != "or-set" { // json-merge accepts any object, and or-set has extra parsing code
			continue
		}
		if testing.Short() {
			continue
		}
		for what, value := range bad {
			got, err := merge(m, valid, value)
			if err != nil && !refused(err) && resolver.CodeOf(err) != resolver.CodeFuel {
				t.Errorf("%s of %s: %v", name, what, err)
			}
			if err == nil && name != "lww" && !json.Valid([]byte(got)) {
				t.Errorf("%s of %s is not valid JSON: %.80q", name, what, got)
			}
		}
	}
}

// A module that runs out of memory must return an error instead of trapping.
func TestOutOfMemory(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Fuel, limits.Timeout = 1<<40, time.Hour
	limits.MemoryBytes = 4 * mib
	r, err := resolver.New(resolver.Options{Limits: limits})
	assert.OK(t, err)
	defer r.Close(t.Context()) //nolint:errcheck // the test is over
	for _, name := range []string{"set-union", "json-merge"} {
		value := map[string]string{"set-union": "[" + strings.Repeat("1,", mib/2) + "1]", "json-merge": `{"a":[` + strings.Repeat("1,", mib/2) + "1]}"}[name]
		if _, err := merge(load(t, r, name), value, value); !refused(err) || !strings.Contains(err.Error(), "out of memory") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzMerge uses encoding/json to check that plugins accept only JSON and return canonical JSON.
func FuzzMerge(f *testing.F) {
	names := textPlugins()
	for i, name := range names {
		v := readVectors(f, name)
		for _, m := range v.Merges {
			f.Add(uint8(i), []byte(m.In[0]), []byte(m.In[1]))
		}
		for _, bad := range v.Refused {
			if len(bad) < 100 {
				f.Add(uint8(i), []byte(v.Valid), []byte(bad))
			}
		}
	}
	r := newRuntime(f)
	modules := make([]*resolver.Module, len(names))
	for i, name := range names {
		modules[i] = load(f, r, name)
	}
	f.Fuzz(func(t *testing.T, which uint8, a, b []byte) {
		i := int(which) % len(names)
		m, name := modules[i], names[i]
		got, err := merge(m, string(a), string(b))
		if err != nil {
			if !refused(err) {
				t.Fatal(err)
			}
			return
		}
		if back, err := merge(m, string(b), string(a)); err != nil || back != got {
			t.Fatalf("%s(%q, %q) = %q, but in reverse order %q, %v", name, a, b, got, back, err)
		}
		if again, err := merge(m, got, string(a)); err != nil || again != got {
			t.Fatalf("%s(%q, %q) = %q, but merging the first value again gives %q, %v", name, a, b, got, again, err)
		}
		if name == "lww" {
			return
		}
		for _, in := range [][]byte{a, b, []byte(got)} {
			if !json.Valid(in) || !utf8.Valid(in) {
				t.Fatalf("%s accepted or returned invalid JSON: %q", name, in)
			}
		}
		checkAgainstReference(t, name, a, b, got)
	})
}

// checkAgainstReference verifies the results of max, min and set-union independently.
func checkAgainstReference(t *testing.T, name string, a, b []byte, got string) {
	t.Helper()
	number := func(text []byte) *big.Rat {
		r, ok := new(big.Rat).SetString(string(bytes.TrimSpace(text)))
		if !ok {
			t.Fatalf("%q is not a number", text)
		}
		return r
	}
	small := func(text []byte) bool { return !bytes.ContainsAny(text, "eE") || len(text) < 7 } // big.Rat expands exponents
	switch name {
	case "max", "min":
		if !small(a) || !small(b) || !small([]byte(got)) {
			return
		}
		want := number(a)
		if o := number(b); o.Cmp(want) > 0 == (name == "max") {
			want = o
		}
		if number([]byte(got)).Cmp(want) != 0 {
			t.Fatalf("%s of %q and %q is %s", name, a, b, got)
		}
	case "set-union":
		var out []json.RawMessage
		assert.OK(t, json.Unmarshal([]byte(got), &out))
		if !slices.IsSortedFunc(out, func(x, y json.RawMessage) int { return bytes.Compare(x, y) }) {
			t.Fatalf("%s is not sorted", got)
		}
	}
}
