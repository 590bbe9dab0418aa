//go:build !race

package plugins_test

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

// The plugin and examples/cart-merge must give identical bytes. The race detector is excluded
// because compiling the example would take 20 s.
func TestCartMatchesExample(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go program as WebAssembly")
	}
	r := newRuntime(t)
	b, err := os.ReadFile("../examples/cart-merge/cart.wasm")
	assert.OK(t, err)
	example, err := r.Load(t.Context(), b, nil)
	assert.OK(t, err)
	builtin := load(t, r, "cart")
	v := readVectors(t, "cart")
	for _, bad := range v.Refused {
		_, err1 := merge(example, v.Valid, bad)
		_, err2 := merge(builtin, v.Valid, bad)
		if !refused(err1) || !refused(err2) {
			t.Errorf("%q: example returned %v, plugin returned %v; want both to refuse", bad, err1, err2)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		states := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string { return jsonGen{t}.state("cart") }), 2, 4).Draw(t, "carts")
		if a, b := mustMerge(t, example, states...), mustMerge(t, builtin, states...); a != b {
			t.Fatalf("%q: example returned %s, plugin returned %s", states, a, b)
		}
		before := jsonGen{t}.state("cart")
		if (jsonGen{t}).upTo(3) == 0 {
			before = noValue
		}
		a, err1 := mergeFrom(example, before, states[0], states[1])
		b, err2 := mergeFrom(builtin, before, states[0], states[1])
		var x, y any // if one side is unchanged, the plugin returns the other verbatim
		if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil || err1 != nil || err2 != nil || !reflect.DeepEqual(x, y) {
			t.Fatalf("%q from %s: example returned %s, %v; plugin returned %s, %v", states, before, a, err1, b, err2)
		}
	})
}
