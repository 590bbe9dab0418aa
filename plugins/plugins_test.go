package plugins_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/wasm"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// load compiles a plugin.
func load(t testing.TB, r *resolver.Runtime, name string) *resolver.Module {
	t.Helper()
	b, ok := plugins.Module(name)
	if !ok {
		t.Fatalf("plugin %s not found", name)
	}
	m, err := r.Load(context.Background(), b, nil)
	assert.OK(t, err)
	return m
}

// textPlugins lists the plugins whose test values are text. yjs_test.go has the tests of yjs.
func textPlugins() []string {
	return slices.DeleteFunc(wasm.Names(), func(name string) bool { return name == "yjs" })
}

func newRuntime(t testing.TB) *resolver.Runtime {
	t.Helper()
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

// merge merges values with equal timestamps.
func merge(m *resolver.Module, values ...string) (string, error) {
	req := resolver.Request{Keyspace: "ks", Key: []byte("key")}
	for _, v := range values {
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: []byte(v), ContentType: "text/plain", TimeMs: 7})
	}
	resp, _, err := m.Merge(context.Background(), req, 0)
	if err != nil {
		return "", err
	}
	if resp.Status == resolver.StatusSelect {
		return values[resp.Index], nil
	}
	if resp.Status != resolver.StatusValue || resp.ContentType != "application/json" {
		return "", errors.New("not a JSON value")
	}
	return string(resp.Payload), nil
}

// refused reports whether err is an error message from the module itself.
func refused(err error) bool {
	re, ok := errors.AsType[*resolver.Error](err)
	return ok && re.Code == resolver.CodeGuestError && re.Message != ""
}

func TestByteOrderMarksAndNumberFormats(t *testing.T) {
	r := newRuntime(t)
	for _, c := range []struct{ name, a, b, want string }{
		{"cart", "\ufeff" + `{"items":{"a":3.0}}`, `{"items":{"a":2,"b":10e-1}}`, `{"items":{"a":3,"b":1}}`},
		{"pn-counter", "\ufeff" + `{"p":{"x":3.0}}`, `{"n":{"x":1}}`, `{"n":{"x":1},"p":{"x":3}}`},
		{"json-merge", "\ufeff" + `{"a":1}`, `{"b":2}`, `{"a":1,"b":2}`},
		{"set-union", "\ufeff" + `[1]`, "\ufeff" + `[2]`, `[1,2]`},
		{"max", "\ufeff4", "3.0", "4"},
	} {
		if got, err := merge(load(t, r, c.name), c.a, c.b); err != nil || got != c.want {
			t.Errorf("%s of %q and %q is %s, %v; want %s", c.name, c.a, c.b, got, err, c.want)
		}
	}
}

func TestModules(t *testing.T) {
	want := []string{"cart", "json-merge", "json-union", "lww", "max", "min", "or-set", "pn-counter", "set-union", "yjs"}
	if got := wasm.Names(); !slices.Equal(got, want) {
		t.Fatalf("names %q, want %q", got, want)
	}
	for _, name := range []string{"", ".", "nonesuch", "../wasm/lww", "lww.wasm", "LWW\x00"} {
		if _, ok := plugins.Module(name); ok {
			t.Errorf("Module(%q) succeeded, want not found", name)
		}
	}
	for _, name := range want {
		b, _ := plugins.Module(name)
		info, err := resolver.Check(b, resolver.DefaultLimits())
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if info.ABI != resolver.ABIFunction || info.WantsDeleted != (name == "lww") || len(b) > 64<<10 {
			t.Errorf("%s: %+v, %d bytes", name, info, len(b))
		}
		b[0] = 1
		if again, _ := plugins.Module(name); again[0] != 0 {
			t.Error("Module does not return a copy")
		}
	}
}

// TestLawful runs the same law check as an upload.
func TestLawful(t *testing.T) {
	r := newRuntime(t)
	rounds := testenv.Size(20, 60)
	for _, name := range wasm.Names() {
		b, _ := plugins.Module(name)
		m := load(t, r, name)
		samples, err := laws.Samples(b)
		if err != nil || len(samples) < 5 {
			t.Fatalf("%s: %d samples, %v", name, len(samples), err)
		}
		report := laws.Check(t.Context(), func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			resp, _, err := m.Merge(ctx, resolver.Request{Keyspace: "ks", Key: []byte("k"), Siblings: in}, 1<<20)
			return resp, err
		}, samples, laws.Options{Budget: time.Hour, Rounds: rounds, Findings: true})
		if report.Outcome != laws.Lawful || report.Tested < rounds || len(report.Findings) > 0 {
			t.Errorf("%s: %+v", name, report)
		}
	}
}

// vectors is the contents of testdata/NAME.json. Values are strings, to preserve their exact bytes.
type vectors struct {
	Merges []struct {
		In   []string `json:"in"`
		Want string   `json:"want"`
	} `json:"merges"`
	// Each Refused value must fail to merge, both with Valid and with itself.
	Valid   string   `json:"valid"`
	Refused []string `json:"refused"`
}

func readVectors(t testing.TB, name string) vectors {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name+".json"))
	assert.OK(t, err)
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	var v vectors
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if len(v.Merges) < 4 {
		t.Fatalf("%s has %d merges", name, len(v.Merges))
	}
	return v
}

func TestVectors(t *testing.T) {
	r := newRuntime(t)
	for _, name := range textPlugins() {
		m, v := load(t, r, name), readVectors(t, name)
		for _, c := range v.Merges {
			reversed := slices.Clone(c.In)
			slices.Reverse(reversed)
			for _, in := range [][]string{c.In, reversed, append(slices.Clone(c.In), c.Want), {c.Want, c.Want}} {
				if got, err := merge(m, in...); err != nil || got != c.Want {
					t.Errorf("%s of %q is %q, %v, want %q", name, in, got, err, c.Want)
				}
			}
		}
		for _, bad := range v.Refused {
			for _, in := range [][]string{{v.Valid, bad}, {bad, v.Valid}, {bad, bad}} {
				if got, err := merge(m, in...); !refused(err) {
					t.Errorf("%s of %q is %q, %v, want it refused", name, in, got, err)
				}
			}
		}
	}
}

// Error messages must identify the problem.
func TestErrorMessages(t *testing.T) {
	r := newRuntime(t)
	for _, c := range []struct{ name, value, want string }{
		{"max", "[1]", "sibling 1, byte 0: not a number"},
		{"max", "1 2", "sibling 1, byte 2: unexpected data after the value"},
		{"set-union", "[1,]", "sibling 1, byte 3: a digit is missing"},
		{"set-union", "\"\xff\"", "sibling 1, byte 1: not UTF-8"},
		{"cart", `{"items":{"a":1.5}}`, "sibling 1, byte 0: a quantity must be an integer from 0 to 9007199254740991"},
		{"json-merge", `{"a":1,"a":1}`, "sibling 1, byte 13: a key occurs twice in an object"},
	} {
		valid := readVectors(t, c.name).Valid
		if _, err := merge(load(t, r, c.name), valid, c.value); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s of %q: %v, want %q", c.name, c.value, err, c.want)
		}
	}
}

func TestLastWriteWins(t *testing.T) {
	m := load(t, newRuntime(t), "lww")
	type s = resolver.Sibling
	for i, c := range []struct {
		in   []s
		want int
	}{
		{[]s{{TimeMs: 2, Value: []byte("a")}, {TimeMs: 1, Value: []byte("b")}}, 0},
		{[]s{{TimeMs: 1 << 32, Value: []byte("a")}, {TimeMs: 1<<32 - 1, Value: []byte("b")}}, 0},
		{[]s{{TimeMs: 1<<63 - 1, Value: []byte("a")}, {TimeMs: 1 << 63, Value: []byte("b")}}, 1},
		{[]s{{TimeMs: 1, Value: []byte("a")}, {TimeMs: 1, Value: []byte("ab")}, {TimeMs: 1}}, 1},
		{[]s{{TimeMs: 1, Value: []byte("\x7f")}, {TimeMs: 1, Value: []byte("\x80")}}, 1},
		{[]s{{TimeMs: 1, ContentType: "text/a"}, {TimeMs: 1, ContentType: "text/b"}}, 1},
		{[]s{{TimeMs: 1}, {TimeMs: 2, Deleted: true}}, 1},
		{[]s{{TimeMs: 2}, {TimeMs: 2, Deleted: true}}, 0},
		{[]s{{TimeMs: 2, Deleted: true}, {TimeMs: 2}}, 1},
		{[]s{{TimeMs: 9, Ancestor: true}, {TimeMs: 2}, {TimeMs: 3}}, 2},
	} {
		resp, _, err := m.Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: c.in}, 0)
		if err != nil || resp.Status != resolver.StatusSelect || resp.Index != c.want {
			t.Errorf("case %d: %+v, %v, want sibling %d", i, resp, err, c.want)
		}
	}
}

// Removals are preserved, and an ancestor without data counts as a missing value.
func TestAncestors(t *testing.T) {
	r := newRuntime(t)
	for name, in := range map[string][4]string{
		"max": {"9", "1", "2", "2"}, "min": {"0", "1", "2", "1"}, "set-union": {"[9]", "[1]", "[2]", "[1,2]"},
		"cart": {"{}", `{"items":{"a":1}}`, `{"items":{}}`, `{"items":{"a":1}}`}, "json-merge": {"[]", `{"a":1}`, `{"b":1}`, `{"a":1,"b":1}`},
	} {
		req := resolver.Request{Keyspace: "ks", Siblings: []resolver.Sibling{
			{Value: []byte(in[0]), Ancestor: true}, {Value: []byte(in[1])}, {Value: []byte(in[2])},
		}}
		if resp, _, err := load(t, r, name).Merge(t.Context(), req, 0); err != nil || string(resp.Payload) != in[3] {
			t.Errorf("%s: %s, %v, want %s", name, resp.Payload, err, in[3])
		}
	}
}

// With an ancestor, both sides' changes to a quantity are added, with a minimum of 0.
func TestCartFromAncestor(t *testing.T) {
	m := load(t, newRuntime(t), "cart")
	for _, c := range [][4]string{
		{`{"tea":2}`, `{"tea":3}`, `{"tea":5}`, `{"tea":6}`},
		{`{"tea":2,"milk":1}`, `{"milk":1}`, `{"tea":2,"milk":4}`, `{"milk":4}`},
		{`{"tea":5}`, `{"tea":1}`, `{"tea":0}`, `{"tea":0}`},
		{`{"tea":5}`, `{}`, `{"tea":7}`, `{"tea":2}`},
		{`{}`, `{"tea":1}`, `{"tea":1,"milk":1}`, `{"milk":1,"tea":2}`},
	} {
		for i := range c {
			c[i] = `{"items":` + c[i] + `}`
		}
		for _, in := range [][2]string{{c[1], c[2]}, {c[2], c[1]}} {
			if got, err := mergeFrom(m, c[0], in[0], in[1]); err != nil || got != c[3] {
				t.Errorf("%s and %s from %s: %s, %v, want %s", in[0], in[1], c[0], got, err, c[3])
			}
		}
	}
	if got, err := mergeFrom(m, noValue, `{"items":{"tea":1}}`, `{"items":{"tea":1,"milk":1}}`); err != nil || got != `{"items":{"milk":1,"tea":2}}` {
		t.Errorf("two first writes: %s, %v", got, err)
	}
	maxCart := `{"items":{"tea":9007199254740991}}`
	if _, err := mergeFrom(m, `{"items":{"tea":1}}`, maxCart, `{"items":{"tea":2}}`); !refused(err) {
		t.Errorf("quantity overflow: got %v, want a refusal", err)
	}
}

// TestReadme checks the examples and module sizes in the table of README.md.
func TestReadme(t *testing.T) {
	r := newRuntime(t)
	text, err := os.ReadFile("README.md")
	assert.OK(t, err)
	seen := 0
	for _, name := range wasm.Names() {
		for line := range strings.Lines(string(text)) {
			cells := strings.Split(line, "|")
			if len(cells) != 7 || strings.TrimSpace(cells[1]) != "`"+name+"`" || name == "lww" {
				continue
			}
			seen++
			if b, _ := plugins.Module(name); fmt.Sprintf("%.1f KB", float64(len(b))/1000) != strings.TrimSpace(cells[5]) {
				t.Errorf("%s has %d bytes, and the table says %s", name, len(b), cells[5])
			}
			if name == "yjs" {
				continue // its example is not the values' bytes
			}
			in, want, _ := strings.Cut(cells[4], " → ")
			values := strings.Split(strings.Trim(strings.TrimSpace(in), "`"), "`, `")
			if got, err := merge(load(t, r, name), values...); err != nil || "`"+got+"`" != strings.TrimSpace(want) {
				t.Errorf("%s of %q is %q, %v, and the table says %s", name, values, got, err, want)
			}
		}
	}
	if seen != len(wasm.Names())-1 {
		t.Errorf("the table has examples of %d plugins", seen)
	}
}
