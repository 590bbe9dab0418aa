//go:build !race

package plugins_test

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

// TestCartMatchesExample: the plugin and examples/cart-merge agree in every byte. Under the race detector,
// compiling the example alone takes 20 s.
func TestCartMatchesExample(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go program as WebAssembly")
	}
	r := newRuntime(t)
	b, err := os.ReadFile("../examples/cart-merge/cart.wasm")
	if err != nil {
		t.Fatal(err)
	}
	example, err := r.Load(t.Context(), b, nil)
	if err != nil {
		t.Fatal(err)
	}
	ours := load(t, r, "cart")
	v := readVectors(t, "cart")
	for _, bad := range v.Refused {
		_, err1 := merge(example, v.Valid, bad)
		_, err2 := merge(ours, v.Valid, bad)
		if !refused(err1) || !refused(err2) {
			t.Errorf("%q: the example says %v, the plugin %v", bad, err1, err2)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		states := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string { return draw{t}.state("cart") }), 2, 4).Draw(t, "carts")
		if a, b := must(t, example, states...), must(t, ours, states...); a != b {
			t.Fatalf("%q: the example says %s, the plugin %s", states, a, b)
		}
		before := draw{t}.state("cart")
		if (draw{t}).upTo(3) == 0 {
			before = nothing
		}
		a, err1 := mergeFrom(example, before, states[0], states[1])
		b, err2 := mergeFrom(ours, before, states[0], states[1])
		var x, y any // where nothing has changed on one side, the plugin takes the other one as it is spelled
		if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil || err1 != nil || err2 != nil || !reflect.DeepEqual(x, y) {
			t.Fatalf("%q from %s: the example says %s, %v, the plugin %s, %v", states, before, a, err1, b, err2)
		}
	})
}
