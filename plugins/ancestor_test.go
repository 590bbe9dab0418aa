package plugins_test

import (
	"strings"
	"testing"

	"dynamo/resolver"
)

// firstWrites has two values for each resolver that uses ancestors, and their merge in a new key.
func firstWrites() map[string][3]string {
	carts := [3]string{`{"items":{"tea":2}}`, `{"items":{"tea":3}}`, `{"items":{"tea":5}}`}
	return map[string][3]string{
		"cart":              carts,
		`{"items.*":"sum"}`: carts,
		`"sum"`:             {`2`, `3`, `5`},
		`"text"`:            {`"a\n"`, `"a\n"`, `"a\n"`},
		"json-merge":        {`{"a":1}`, `{"b":1}`, `{"a":1,"b":1}`},
		"json-union":        {`{"a":[1]}`, `{"a":[2]}`, `{"a":[1,2]}`},
		"set-union":         {`[1]`, `[2]`, `[1,2]`},
	}
}

func TestAncestorWithoutDataIsMissing(t *testing.T) {
	r := cachedRuntime(t)
	placeholders := []string{noValue, ``, " \r\n", "\ufeff", `null`, "\ufeff null\n", `{}`, `{ }`, `[]`, `""`, `{"items":null}`, `{"items":[]}`}
	for name, c := range firstWrites() {
		m := loadAny(t, r, name)
		for _, o := range placeholders {
			for _, in := range [][2]string{{c[0], c[1]}, {c[1], c[0]}} {
				if got, err := mergeFrom(m, o, in[0], in[1]); err != nil || got != c[2] {
					t.Errorf("%s: merge(%q; %s, %s) = %s, %v; want %s", name, o, in[0], in[1], got, err, c[2])
				}
			}
			if o == noValue {
				continue // a node does not call the module for that
			}
			if got, err := mergeFrom(m, o, noValue, c[0]); err != nil || got != c[0] {
				t.Errorf("%s: merge(%q; a delete, %s) = %s, %v", name, o, c[0], got, err)
			}
		}
	}
}

// An empty ancestor still shows which side is unchanged, however that side spells it.
func TestEmptyAncestorOfUnchangedSide(t *testing.T) {
	m := loadAny(t, cachedRuntime(t), `"whole"`)
	for o, unchanged := range map[string]string{`{}`: `{ }`, `[]`: `[ ]`, `""`: ` ""`} {
		if got, err := mergeFrom(m, o, unchanged, `1`); err != nil || got != `1` {
			t.Errorf("merge(%s; %s, 1) = %s, %v; want 1", o, unchanged, got, err)
		}
	}
}

func TestUnreadableAncestorIsRefused(t *testing.T) {
	r := cachedRuntime(t)
	wrongShapes := map[string][]string{
		"cart":              {`0`, `[1]`, `{"tea":1}`, `{"items":{"tea":-1}}`, `{"items":{},"note":"a"}`},
		`{"items.*":"sum"}`: {`0`, `false`, `[1]`, `"{}"`},
		"json-merge":        {`[1]`},
		"json-union":        {`"a"`},
		"set-union":         {`{"a":1}`},
	}
	for name, c := range firstWrites() {
		m := loadAny(t, r, name)
		for _, o := range append(wrongShapes[name], `no cart`, `{"items":`, `{} {}`, `{"a":1,"a":1}`, "\xff") {
			for _, b := range []string{c[1], noValue} {
				got, err := mergeFrom(m, o, c[0], b)
				if !refused(err) || !strings.Contains(err.Error(), "ancestor, byte ") || !strings.Contains(err.Error(), "send the value that was read") {
					t.Errorf("%s: merge(%q; %s, %s) = %s, %v; want a refusal with advice", name, o, c[0], b, got, err)
				}
			}
			if got, err := mergeFrom(m, o, o, c[0]); err != nil || got != c[0] {
				t.Errorf("%s: only one side has changed %q to %s, but got %s, %v", name, o, c[0], got, err)
			}
		}
	}
}

func TestAncestorNeedsTwoSiblings(t *testing.T) {
	r := cachedRuntime(t)
	for name, c := range firstWrites() {
		in := []resolver.Sibling{{Value: []byte(c[0]), Ancestor: true}, sibling(c[0]), sibling(c[1]), sibling(c[2])}
		resp, _, err := loadAny(t, r, name).Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: in}, 0)
		if !refused(err) || !strings.Contains(err.Error(), "needs two siblings") {
			t.Errorf("%s: got %s, %v; want a refusal", name, resp.Payload, err)
		}
	}
}

func TestNewKeyTakesAnyNumberOfSiblings(t *testing.T) {
	in := []resolver.Sibling{sibling("[1]"), sibling("[2]"), sibling("[3]")}
	resp, _, err := loadAny(t, cachedRuntime(t), "set-union").Merge(t.Context(), resolver.Request{Keyspace: "ks", New: true, Siblings: in}, 0)
	if err != nil || string(resp.Payload) != "[1,2,3]" {
		t.Errorf("got %s, %v", resp.Payload, err)
	}
}
