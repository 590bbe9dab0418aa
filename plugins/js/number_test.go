package js_test

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"dynamo/resolver"
)

// isPreserved reports whether a number is printed as the same decimal after it was parsed.
func isPreserved(number string) bool {
	f, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return false
	}
	exact, _ := new(big.Rat).SetString(number)
	printed, _ := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', -1, 64))
	return exact.Cmp(printed) == 0
}

func TestLongNumbersAgreeWithStrconv(t *testing.T) {
	m := mustLoad(t, newRuntime(t), "export const merge = () => 0")
	numbers := strings.Fields(`0 -0.0e999 9007199254740992 9007199254740993 9007199254740994 1e23 9.999999999999999e22 1e308 1e309 5e-324 4e-324 1e-400
		1.7976931348623157e308 1.7976931348623158e308 2.2250738585072014e-308 0.30000000000000004 0.30000000000000005 0.10000000000000001
		1.0000000000000002 0.9999999999999999 0.99999999999999999 123456789012345678 100000000000000000000000000 1.500000000000000000000 12345678901234568E+3`)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 600 {
		f := (rng.Float64() - 0.5) * math.Pow10(rng.IntN(28)-8)
		if rng.IntN(8) == 0 { // near a power of two
			f = math.Float64frombits(math.Float64bits(math.Ldexp(1, rng.IntN(70)-14)) + rng.Uint64N(12) - 6)
		}
		shortest := strconv.FormatFloat(f, 'f', -1, 64)
		numbers = append(numbers, shortest, shortest[:len(shortest)-1]+fmt.Sprint(rng.IntN(10)), strconv.FormatFloat(f, 'e', 15+rng.IntN(2), 64))
	}
	for _, number := range numbers {
		_, err := merge(t, m, "application/json", "", `{"a \"1e999\" \\":[`+number+"]}", "0")
		if refused := err != nil && strings.Contains(err.Error(), "cannot hold the number "+number); refused == isPreserved(number) || (err != nil && !refused) {
			t.Errorf("%s: %v, want preserved = %v", number, err, isPreserved(number))
		}
	}
}

// Most coordinates of a drawing have 16 or 17 digits.
func TestLargeDrawingsMergeWithDefaultFuel(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	var shapes []string
	for size := 0; size < 320_000; size += len(shapes[len(shapes)-1]) {
		shapes = append(shapes, fmt.Sprintf(`{"id":"shape-%d","strokeColor":"#000000","type":"rectangle","version":7,"width":%v,"x":%v,"y":%v}`,
			len(shapes), rng.Float64()*100, rng.Float64()*5000, rng.Float64()*-5000))
	}
	drawing := resolver.Sibling{Value: []byte("[" + strings.Join(shapes, ",") + "]"), ContentType: "application/json"}
	m := mustLoad(t, newRuntime(t), "export const merge = drawings => drawings[0]")
	resp, outcome, err := m.Merge(t.Context(), resolver.Request{Siblings: []resolver.Sibling{drawing, drawing, drawing}}, 0)
	if err != nil || string(resp.Payload) != string(drawing.Value) {
		t.Errorf("got %.80s, %v", resp.Payload, err)
	}
	t.Logf("three drawings of %d bytes took %d units of fuel", len(drawing.Value), outcome.Fuel)
}

func TestErrorsNameTheAncestor(t *testing.T) {
	m := mustLoad(t, newRuntime(t), "export const merge = values => values[0]")
	for _, c := range []struct {
		ancestor string
		siblings []string
		want     string
	}{
		{"9007199254740993", []string{"1", "2"}, "ancestor: JavaScript cannot hold"},
		{"{", []string{"1", "2"}, "ancestor:1:"},
		{"\"\xff\"", []string{"1", "2"}, "ancestor is not UTF-8"},
		{"0", []string{"9007199254740993", "2"}, "sibling 0: JavaScript cannot hold"},
		{"", strings.Fields("0 1 2 3 4 5 6 7 8 9 10 {"), "sibling 11:1:"},
	} {
		if _, err := merge(t, m, "application/json", c.ancestor, c.siblings...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestMergeFieldsTakesNullAsRemoval(t *testing.T) {
	m := mustLoad(t, newRuntime(t), "export const merge = (docs, { ancestor }) => mergeFields(docs, ancestor)")
	for other, want := range map[string]string{`{"m":{"a":1,"b":1,"c":1}}`: `{"m":{"c":1}}`, `{"m":{"a":1}}`: `{"m":null}`} {
		if got, err := merge(t, m, "application/json", `{"m":{"a":1,"b":1}}`, `{"m":null}`, other); err != nil || got != want {
			t.Errorf("null and %s: got %s, %v; want %s", other, got, err, want)
		}
	}
}
