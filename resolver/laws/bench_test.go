package laws_test

import (
	"os"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// BenchmarkCheck measures the law check of the built-in cart resolver.
func BenchmarkCheck(b *testing.B) {
	module, err := os.ReadFile("../../plugins/wasm/cart.wasm")
	assert.OK(b, err)
	rt, err := resolver.New(resolver.Options{})
	assert.OK(b, err)
	defer func() { _ = rt.Close(b.Context()) }()
	m, err := rt.Load(b.Context(), module, nil)
	assert.OK(b, err)
	samples, err := laws.SamplesOf(module, m)
	assert.OK(b, err)
	for b.Loop() {
		if r := laws.CheckModule(b.Context(), m, "k", nil, 1<<20, samples, laws.Options{}); r.Outcome != laws.Lawful {
			b.Fatal(r.Summary())
		}
	}
}
