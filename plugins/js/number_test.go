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

// isDouble reports whether a script must accept a number.
func isDouble(number string) bool {
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || f == 0 {
		return isPreserved(number)
	}
	exact, _ := new(big.Rat).SetString(number)
	mantissa, _, isScientific := strings.Cut(strings.ToLower(number), "e")
	digits := len(strings.Trim(strings.NewReplacer("-", "", ".", "").Replace(mantissa), "0"))
	rounded, _ := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', digits-1, 64))
	// If f is halfway between two decimals, strconv prints the even one, and other writers the larger one.
	opposite := new(big.Rat).Sub(new(big.Rat).Mul(new(big.Rat).SetFloat64(f), big.NewRat(2, 1)), rounded)
	isRounding := exact.Cmp(rounded) == 0 || exact.Cmp(opposite) == 0
	if exact.IsInt() {
		return isPreserved(number) || (isScientific && isRounding)
	}
	hasFractions := math.Abs(f) > 1e-270 && math.Abs(f) < 1<<52
	return isPreserved(number) || isRounding || (digits <= 17 && hasFractions)
}

func TestPrintsOfDoubles(t *testing.T) {
	m := mustLoad(t, newRuntime(t), "export const merge = values => values[0]")
	for number, want := range map[string]string{
		"19.989999999999998":       "19.99", // %.17g
		"-0.10000000000000001":     "-0.1",
		"9.199999999999999":        "9.2",                 // %.16g
		"0.30000000000000007":      "0.30000000000000004", // not the nearest decimal
		"1.998999999999999844e+01": "19.99",               // %.18e
		"19.989999771118164062":    "19.989999771118164",  // a tie, rounded to even
		"19.989999771118164063":    "19.989999771118164",  // the same, rounded up
		"9.9999999999999992e+22":   "1e+23",
		"4.9E-324":                 "5e-324",
		"4.9406564584124654e-324":  "5e-324",
		"0.1000000000000000055511151231257827021181583404541015625": "0.1",

		"9007199254740993":          "",
		"9007199254740993.0":        "",
		"9.007199254740993e15":      "",
		"9007199254740993.5":        "",
		"1152921504606846976":       "", // a double, but JavaScript prints other digits
		"0.12345678901234567890123": "",
		"1.000000000000000001":      "",
	} {
		got, err := merge(t, m, "application/json", "", number, "0")
		if isRefused := err != nil && strings.Contains(err.Error(), "cannot hold the number"); isRefused != (want == "") || (!isRefused && got != want) {
			t.Errorf("%s: got %q, %v; want %q", number, got, err, want)
		}
	}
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
		numbers = append(numbers, shortest, shortest[:len(shortest)-1]+fmt.Sprint(rng.IntN(10)), strconv.FormatFloat(f, 'e', 15+rng.IntN(6), 64))
	}
	for _, number := range numbers {
		_, err := merge(t, m, "application/json", "", `{"a \"1e999\" \\":[`+number+"]}", "0")
		if refused := err != nil && strings.Contains(err.Error(), "cannot hold the number "+number); refused == isDouble(number) || (err != nil && !refused) {
			t.Errorf("%s: %v, want accepted = %v", number, err, isDouble(number))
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
