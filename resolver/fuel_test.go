package resolver

import (
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// Fuel use and exhaustion are the same in new and reused instances, and after failures.
func TestFuelIsDeterministic(t *testing.T) {
	deleted := frame.AppendResponse(nil, Response{Status: StatusDeleted})
	// Recurse once for each byte of the request.
	deep := slices.Concat(ops(0x20, 1), wasm.Call(2), wasm.I64(16<<32|int64(len(deleted))))
	down := slices.Concat(ops(0x20, 0, wasm.OpIf, 0x40, 0x20, 0), wasm.I32(1), ops(0x6b), wasm.Call(2), ops(wasm.OpEnd))
	module := resolverModule(deleted, deep, wasm.Func{Params: "i", Code: down}).Encode()
	l := testLimits()
	l.CallDepth = 1000
	m := mustCompile(t, newRuntime(t, l), module)
	short, long := twoSiblings(), twoSiblings()
	long.Siblings[0].Value = make([]byte, 300)
	used := func(m *Module, req Request) uint64 {
		t.Helper()
		_, out, err := m.Merge(t.Context(), req, 100)
		assert.OK(t, err)
		return out.Fuel
	}
	first, more := used(m, short), used(m, long)
	if first == 0 || more <= first {
		t.Fatalf("fuel = %d for the short request and %d for the long one, want 0 < short < long", first, more)
	}
	tooDeep := twoSiblings()
	tooDeep.Siblings[0].Value = make([]byte, 2000)
	for range 3 {
		if _, _, err := m.Merge(t.Context(), tooDeep, 100); CodeOf(err) != CodeStack {
			t.Fatalf("got %v, want %v", err, CodeStack)
		}
		if a, b := used(m, short), used(m, long); a != first || b != more {
			t.Errorf("fuel = %d and %d, want %d and %d", a, b, first, more)
		}
	}
	l.Fuel = more
	if got := used(mustCompile(t, newRuntime(t, l), module), long); got != more {
		t.Errorf("fuel at the exact limit = %d, want %d", got, more)
	}
	l.Fuel = more - 1
	_, out, err := mustCompile(t, newRuntime(t, l), module).Merge(t.Context(), long, 100)
	if CodeOf(err) != CodeFuel || out.Fuel != l.Fuel {
		t.Errorf("limit one unit too low: used %d of %d, %v", out.Fuel, l.Fuel, err)
	}
}

// The fuel limit grows deterministically with the request size, up to a maximum.
func TestFuelLimitGrowsWithRequestSize(t *testing.T) {
	l := DefaultLimits()
	for _, c := range []struct {
		bytes int
		want  uint64
	}{{0, 50_000_000}, {100, 50_500_000}, {30_000, 200_000_000}, {190_000, 1_000_000_000}, {32 << 20, 1_000_000_000}} {
		if got := l.FuelOf(c.bytes); got != c.want {
			t.Errorf("FuelOf(%d) = %d, want %d", c.bytes, got, c.want)
		}
	}
	// An infinite loop uses exactly the limit for its request.
	l = testLimits()
	l.Fuel = 100_000
	m := mustCompile(t, newRuntime(t, l), resolverModule(nil, slices.Concat(infiniteLoop, wasm.I64(0))).Encode())
	for _, size := range []int{1, 5000} {
		req := twoSiblings()
		req.Siblings[0].Value = make([]byte, size)
		_, out, err := m.Merge(t.Context(), req, 100)
		if want := l.FuelOf(frame.RequestSize(req)); CodeOf(err) != CodeFuel || out.Fuel != want {
			t.Errorf("value of %d bytes: used %d, want %d: %v", size, out.Fuel, want, err)
		}
	}
}

// Host calls are charged by the number of bytes processed.
func TestHostCallsUseFuel(t *testing.T) {
	fuelOf := func(bytes int64) uint64 {
		deleted := frame.AppendResponse(nil, Response{Status: StatusDeleted})
		a := resolverModule(deleted, nil)
		a = a.WithImports(wasm.Import{Module: "wasi_snapshot_preview1", Name: "random_get", Params: "ii", Results: "i"})
		a.Funcs[1].Code = slices.Concat(wasm.I32(4096), wasm.I32(bytes), wasm.Call(0), ops(0x1a), wasm.I64(16<<32|int64(len(deleted))))
		_, out, err := mustCompile(t, newRuntime(t, testLimits()), a.Encode()).Merge(t.Context(), twoSiblings(), 100)
		assert.OK(t, err)
		return out.Fuel
	}
	if few, many := fuelOf(0), fuelOf(50_000); many-few != 50_000/bytesPerUnit {
		t.Errorf("fuel = %d for 0 bytes and %d for 50000 bytes", few, many)
	}
}

// Cached code and trial results apply only to identically rewritten code.
func TestCacheKeyCoversInstrumentation(t *testing.T) {
	old := appendEntry(nil, "a/b", []byte("code"))
	old[0]--
	if _, _, err := decodeEntry(old); err == nil {
		t.Error("decodeEntry accepted an entry with an older version")
	}
	module := resolverModule(nil, slices.Concat(wasm.Call(2), wasm.I64(0)), wasm.Func{Code: wasm.Call(2)}).Encode()
	names, failed := map[string]bool{}, map[[32]byte]bool{}
	for _, change := range []func(*Limits){func(*Limits) {}, func(l *Limits) { l.CallDepth = 7 }, func(l *Limits) { l.MemoryBytes /= 2 }} {
		l := DefaultLimits()
		change(&l)
		p, err := inspect(module, l)
		assert.OK(t, err)
		names[entryName(p.code, l.pages())] = true
		failed[newRuntime(t, l).failedKey(p.info.SHA256)] = true
	}
	if len(names) != 3 || len(failed) != 3 {
		t.Errorf("got %d cache keys and %d verdict keys, want 3 of each", len(names), len(failed))
	}
}
