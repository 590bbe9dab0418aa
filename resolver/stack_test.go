package resolver

import (
	"slices"
	"testing"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// The engine's stacks are reused and count as idle memory, unless they have grown large. This test
// fails if a wazero upgrade moves the stack field.
func TestStackReuse(t *testing.T) {
	deleted := frame.AppendResponse(nil, Response{Status: StatusDeleted})
	// Recurse once for each byte of the request.
	deep := slices.Concat(ops(0x20, 1), wasm.Call(2), wasm.I64(16<<32|int64(len(deleted))))
	down := slices.Concat(ops(0x20, 0, wasm.OpIf, 0x40, 0x20, 0), wasm.I32(1), ops(0x6b), wasm.Call(2), ops(wasm.OpEnd))
	l := testLimits()
	l.CallDepth = maxCallDepth
	m := mustCompile(t, newRuntime(t, l), resolverModule(deleted, deep, wasm.Func{Params: "i", Code: down}).Encode())
	merge := func(bytes int) *instance {
		t.Helper()
		req := twoSiblings()
		req.Siblings[0].Value = make([]byte, bytes)
		if _, _, err := m.Merge(t.Context(), req, 100); err != nil {
			t.Fatal(err)
		}
		return m.idle.list[0]
	}
	in := merge(1)
	kept := in.main.call
	if kept == nil || in.main.bytes() < 1<<10 || in.alloc.bytes() < 1<<10 {
		t.Fatalf("stacks have %d and %d bytes, want at least 1 KiB each", in.alloc.bytes(), in.main.bytes())
	}
	if in.bytes() < instanceBytes+uint64(in.main.bytes()+in.alloc.bytes()) {
		t.Errorf("instance size %d does not include the stacks", in.bytes())
	}
	if in = merge(200); in.main.call != kept || in.main.bytes() <= 10<<10 {
		t.Errorf("stack was not reused or did not grow: %d bytes", in.main.bytes())
	}
	if in = merge(3500); in.main.call != nil || in.main.bytes() != 0 || in.alloc.call == nil {
		t.Errorf("oversized stack of %d bytes was not released", in.main.bytes())
	}
	if in = merge(1); in.main.call == nil || in.main.call == kept {
		t.Error("released stack was not replaced")
	}
}
