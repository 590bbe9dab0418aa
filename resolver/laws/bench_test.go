package laws_test

import (
	"os"
	"testing"

	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// BenchmarkCheck measures the law check of the built-in cart resolver.
func BenchmarkCheck(b *testing.B) {
	module, err := os.ReadFile("../../plugins/wasm/cart.wasm")
	if err != nil {
		b.Fatal(err)
	}
	rt, err := resolver.New(resolver.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = rt.Close(b.Context()) }()
	m, err := rt.Load(b.Context(), module, nil)
	if err != nil {
		b.Fatal(err)
	}
	samples, err := laws.SamplesOf(module, m)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if r := laws.CheckModule(b.Context(), m, "k", nil, 1<<20, samples, laws.Options{}); r.Outcome != laws.Lawful {
			b.Fatal(r.Summary())
		}
	}
}
