package cart

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func valuesOf(values ...string) [][]byte {
	var out [][]byte
	for _, v := range values {
		out = append(out, []byte(v))
	}
	return out
}

func merge(t *testing.T, values ...string) string {
	t.Helper()
	merged, err := Merge(valuesOf(values...))
	if err != nil {
		t.Fatalf("%q: %v", values, err)
	}
	return string(merged)
}

func TestMerge(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{`{"items":{}}`, `{"items":{}}`, `{"items":{}}`},
		{`{"items":[]}`, `{"items":null}`, `{"items":{}}`},
		{`{"items":{"apple":1}}`, `{"items":{"pear":2}}`, `{"items":{"apple":1,"pear":2}}`},
		{`{"items":{"apple":1}}`, `{"items":{"apple":3}}`, `{"items":{"apple":3}}`},
		{"\ufeff" + `{"items":{"a":3.0,"b":0.25e2}}`, `{"items":{"a":-0,"c":1000e-3}}`, `{"items":{"a":3,"b":25,"c":1}}`},
		{`{"items":{"a":0e99999999999999999999}}`, `{"items":{"a":0e-9223372036854775808}}`, `{"items":{"a":0}}`},
		{` { "items" : { "b" : 1 , "a" : 0 } } `, `{"items":{"b":1}}`, `{"items":{"a":0,"b":1}}`},
		{`{"items":{"\u0061<&>":1}}`, `{"items":{"ä":9007199254740991}}`, `{"items":{"a<&>":1,"ä":9007199254740991}}`},
	} {
		if got := merge(t, c.a, c.b); got != c.want {
			t.Errorf("%s and %s: got %s, want %s", c.a, c.b, got, c.want)
		}
	}
}

func TestMergeFrom(t *testing.T) {
	for _, c := range []struct{ before, a, b, want string }{
		{`{"items":{"apple":3,"milk":1}}`, `{"items":{"milk":1}}`, `{"items":{"apple":3,"bread":1,"milk":1}}`, `{"items":{"bread":1,"milk":1}}`},
		{`{"items":{"apple":2}}`, `{"items":{"apple":3}}`, `{"items":{"apple":5}}`, `{"items":{"apple":6}}`},
		{`{"items":{"apple":5}}`, `{"items":{"apple":1}}`, `{"items":{"apple":2}}`, `{"items":{"apple":0}}`},
		{`{"items":{"apple":2}}`, `{"items":{}}`, `{"items":{"apple":3}}`, `{"items":{"apple":1}}`},
		{`{"items":{"apple":2}}`, `{"items":{}}`, `{"items":{"apple":1}}`, `{"items":{}}`},
		{`{"items":{"apple":2}}`, `{"items":{}}`, `{"items":{}}`, `{"items":{}}`},
		{`{"items":{}}`, `{"items":{"apple":1}}`, `{"items":{"apple":1}}`, `{"items":{"apple":2}}`},
	} {
		for _, sides := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			got, err := MergeFrom([]byte(c.before), []byte(sides[0]), []byte(sides[1]))
			if err != nil || string(got) != c.want {
				t.Errorf("%s, then %s: got %s, %v, want %s", c.before, sides, got, err, c.want)
			}
		}
	}
	maxCart := fmt.Sprintf(`{"items":{"apple":%d}}`, uint64(maxQuantity))
	if got, err := MergeFrom([]byte(`{"items":{}}`), []byte(maxCart), []byte(maxCart)); err == nil {
		t.Errorf("quantity overflow: got %s, want an error", got)
	}
}

func TestRejectsInvalidCarts(t *testing.T) {
	for _, bad := range []string{
		``, `null`, `[]`, `{}`, `{"items":[1]}`, `{"items":0}`, `{"things":{}}`, `{"items":{},"more":1}`,
		`{"items":{"a":-1}}`, `{"items":{"a":1.5}}`, `{"items":{"a":1e-2}}`, `{"items":{"a":1e99999999999999999999}}`, `{"items":{"a":1e9223372036854775807}}`,
		`{"items":{"a":"1"}}`, `{"items":{"a":null}}`,
		`{"items":{"a":9007199254740992}}`, `{"items":{"a":1,"a":2}}`, `{"items":{"a":{}}}`, `{"items":{"a":1}} x`,
		`{"items":{"a":1}}{}`, `{"items":{"a":1}`, `{"items":{"\ud800":1}}`, "{\"items\":{\"\xff\":1}}",
	} {
		for _, values := range [][][]byte{valuesOf(`{"items":{}}`, bad), valuesOf(bad, `{"items":{}}`)} {
			if got, err := Merge(values); err == nil {
				t.Errorf("%q: got %s", values, got)
			}
		}
	}
}

func randomCart(r *rand.Rand) string {
	var items []string
	for _, i := range r.Perm(6)[:r.IntN(6)] {
		items = append(items, fmt.Sprintf(`"sku%d":%d`, i, r.IntN(4)))
	}
	return `{"items":{` + strings.Join(items, ", ") + `}}`
}

// TestLaws checks that the merge laws hold byte for byte.
func TestLaws(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		a, b, c := randomCart(r), randomCart(r), randomCart(r)
		all := merge(t, a, b, c)
		for name, got := range map[string]string{
			"other order":      merge(t, c, a, b),
			"reversed":         merge(t, c, b, a),
			"grouped left":     merge(t, merge(t, a, b), c),
			"grouped right":    merge(t, a, merge(t, b, c)),
			"overlapping":      merge(t, merge(t, a, b), merge(t, b, c)),
			"with itself":      merge(t, all, all),
			"with an old part": merge(t, all, a),
		} {
			if got != all {
				t.Fatalf("%s of %s, %s, %s: got %s, want %s", name, a, b, c, got, all)
			}
		}
	}
}

func TestMergeKeepsAllItems(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		values := []string{randomCart(r), randomCart(r), randomCart(r)}
		merged, err := parseCart([]byte(merge(t, values...)))
		assert.OK(t, err)
		for _, v := range values {
			c, err := parseCart([]byte(v))
			assert.OK(t, err)
			for _, it := range c {
				if !slices.ContainsFunc(merged, func(m item) bool { return m.sku == it.sku && m.quantity >= it.quantity }) {
					t.Fatalf("%q: %v is missing from %v", values, it, merged)
				}
			}
		}
	}
}

// FuzzMerge checks that any input is either rejected or merged into a canonical cart.
func FuzzMerge(f *testing.F) {
	f.Add([]byte(`{"items":{"a":1}}`), []byte(`{"items":{"b":2}}`))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		merged, err := Merge([][]byte{a, b})
		if err != nil {
			return
		}
		c, err := parseCart(merged)
		if err != nil {
			t.Fatalf("the result %s is not a cart: %v", merged, err)
		}
		if again, err := c.encode(); err != nil || string(again) != string(merged) {
			t.Fatalf("%s is not canonical: %s, %v", merged, again, err)
		}
	})
}

func TestFastPathAllowsWhiteSpace(t *testing.T) {
	for _, text := range []string{
		`{"items": {"a": 1, "b c": 20}}`,
		"{\r\n\t\"items\" : {\r\n\t\t\"a\" : 1,\r\n\t\t\"b c\" : 20\r\n\t}\r\n}\r\n",
	} {
		if got, ok := parsePlain(text); !ok || !slices.Equal(got, cart{{"a", 1}, {"b c", 20}}) {
			t.Errorf("%q: got %v, %t", text, got, ok)
		}
	}
}

// FuzzFastPath checks that parsePlain never changes the result of parseCart.
func FuzzFastPath(f *testing.F) {
	for _, items := range []string{
		``, `"b":10,"a":0`, `"a":1,`, `"a":01`, `"a":`, `"a":1"b":2`, `"a":1,"b":1,"a":1`, `"a\":1`, `"":1e1`,
		`"a":999999999999999`, `"a":9007199254740992`, `"a":18446744073709551617`,
		` `, ` "a b" : 1 , "c": 2 `, `"a":1 2`, `"a":1, `, "\"a\t\":1", "\"a\":\f1",
	} {
		f.Add([]byte(prefix + items + suffix))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := parseCart(text)
		want, wantErr := parseGeneral(text)
		if !slices.Equal(got, want) || (err == nil) != (wantErr == nil) {
			t.Fatalf("got %v, %v, want %v, %v", got, err, want, wantErr)
		}
	})
}
