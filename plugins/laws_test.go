package plugins_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Few keys and numbers, some with several encodings, make collisions likely.
var (
	keys    = []string{`"a"`, `"b"`, `"\u0061b"`, `"ab"`, `""`, `"é"`, `"\ud83d\ude00"`, `"\n"`}
	numbers = []string{"0", "-0", "1", "1.0", "10e-1", "2", "10", "9", "-1", "-2.5", "0.25", "25e-2", "1e30", "9007199254740993", "9007199254740992", "1e-7"}
	spaces  = []string{"", "", " ", "\n\t"}
)

// jsonGen generates random JSON.
type jsonGen struct{ *rapid.T }

func (d jsonGen) oneOf(list []string) string { return rapid.SampledFrom(list).Draw(d.T, "of") }
func (d jsonGen) upTo(n int) int             { return rapid.IntRange(0, n).Draw(d.T, "n") }
func (d jsonGen) count() string              { return fmt.Sprint(d.upTo(12)) }
func (d jsonGen) array(maxLen int, element func() string) string {
	var parts []string
	for range d.upTo(maxLen) {
		parts = append(parts, d.oneOf(spaces)+element())
	}
	return "[" + strings.Join(parts, ",") + d.oneOf(spaces) + "]"
}

func (d jsonGen) object(value func() string) string {
	var parts []string
	for _, k := range keys {
		if k != `"ab"` && d.upTo(2) == 0 { // "ab" has two spellings
			parts = append(parts, d.oneOf(spaces)+k+d.oneOf(spaces)+":"+value())
		}
	}
	return "{" + strings.Join(rapid.Permutation(parts).Draw(d.T, "order"), ",") + "}"
}

func (d jsonGen) value(depth int) string {
	kinds := 6
	if depth == 0 {
		kinds = 4
	}
	switch d.upTo(kinds - 1) {
	case 0:
		return d.oneOf([]string{"null", "true", "false"})
	case 1, 2:
		return d.oneOf(numbers)
	case 3:
		return d.oneOf(keys)
	case 4:
		return d.array(3, func() string { return d.value(depth - 1) })
	default:
		return d.object(func() string { return d.value(depth - 1) })
	}
}

// document returns an object in which each of any two arrays is a prefix of the other, so that the
// default rule merges them without an ancestor.
func (d jsonGen) document(depth int) string {
	return d.object(func() string {
		switch kind := d.upTo(5); {
		case kind == 4:
			return "[" + strings.Join([]string{"2", `{"a":[]}`, "1.0"}[:d.upTo(3)], ",") + "]"
		case kind == 5 && depth > 0:
			return d.document(depth - 1)
		}
		return d.value(0)
	})
}

// state returns a random value that the named plugin accepts.
func (d jsonGen) state(name string) string {
	tags := func() string { return d.array(3, func() string { return fmt.Sprintf(`"t%d"`, d.upTo(5)) }) }
	return d.oneOf(spaces) + map[string]func() string{
		"lww":        func() string { return d.value(0) },
		"max":        func() string { return d.oneOf(numbers) },
		"min":        func() string { return d.oneOf(numbers) },
		"set-union":  func() string { return d.array(4, func() string { return d.value(2) }) },
		"cart":       func() string { return `{"items":` + d.object(d.count) + "}" },
		"pn-counter": func() string { return `{"p":` + d.object(d.count) + `,"n":` + d.object(d.count) + "}" },
		"or-set":     func() string { return `{"removes":` + tags() + `,"adds":` + d.object(tags) + "}" },
		"json-merge": func() string { return d.document(2) },
		"json-union": func() string { return d.object(func() string { return d.value(2) }) },
	}[name]() + d.oneOf(spaces)
}

// Merging the same states in any order, grouping and overlap must give the same bytes.
func TestLawsOnRandomStates(t *testing.T) {
	r := newRuntime(t)
	for _, name := range textPlugins() {
		m := load(t, r, name)
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			d := jsonGen{t}
			states := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string { return jsonGen{t}.state(name) }), 2, 5).Draw(t, "states")
			want := mustMerge(t, m, states...)
			for range 3 {
				parts := rapid.Permutation(states).Draw(t, "order")
				for len(parts) > 1 {
					i := 2 + d.upTo(len(parts)-2)
					merged := mustMerge(t, m, parts[:i]...)
					keep := parts[i:]
					if d.upTo(1) == 0 && len(keep) > 0 {
						keep = append([]string{d.oneOf(states)}, keep...) // merge one state twice
						if len(keep) >= len(parts) {
							keep = keep[1:]
						}
					}
					parts = append([]string{merged}, keep...)
				}
				if parts[0] != want {
					t.Fatalf("%s of %q is %s, and in another order %s", name, states, want, parts[0])
				}
			}
			for _, s := range states {
				if again := mustMerge(t, m, want, s); again != want {
					t.Fatalf("%s of %s and its part %s is %s", name, want, s, again)
				}
			}
			if again := mustMerge(t, m, want, want); again != want {
				t.Fatalf("%s of %s with itself is %s", name, want, again)
			}
			if !json.Valid([]byte(want)) {
				t.Fatalf("%s: the result %q is not valid JSON", name, want)
			}
		}))
	}
}

// Neither the periodic check nor the check before a collapse may find a violation on values that a
// plugin accepts.
func TestLiveSiblingsPassLawChecks(t *testing.T) {
	r := newRuntime(t)
	for _, name := range textPlugins() {
		m := load(t, r, name)
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			states := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string { return jsonGen{t}.state(name) }), 2, 5).Draw(t, "states")
			var values [][]byte
			var siblings []resolver.Sibling
			for i, s := range states {
				values = append(values, []byte(s))
				siblings = append(siblings, resolver.Sibling{Value: []byte(s), ContentType: "application/json", TimeMs: uint64(i)})
			}
			merge := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
				resp, _, err := m.Merge(ctx, resolver.Request{Keyspace: "ks", Key: []byte("k"), Siblings: in}, 1<<20)
				return resp, err
			}
			if r := laws.Check(t.Context(), merge, values, laws.Options{Budget: time.Hour, Verbatim: true, Rounds: 4}); r.Violation != nil {
				t.Fatal(r.Violation)
			}
			if broken, err := laws.Agree(t.Context(), merge, siblings, m.WantsDeleted()); broken != nil || err != nil {
				t.Fatal(broken, err)
			}
		}))
	}
}

func mustMerge(t *rapid.T, m *resolver.Module, values ...string) string {
	if len(values) == 1 {
		return values[0]
	}
	got, err := merge(m, values...)
	if err != nil {
		t.Fatalf("%q: %v", values, err)
	}
	return got
}
