package hostile

import (
	"slices"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// moduleSpec adds methods for the variants that the attacks need.
type moduleSpec struct{ wasm.Module }

// funcRef is the type of a table's entries.
const funcRef = 0x70

func cat(b ...[]byte) []byte { return slices.Concat(b...) }

func ops(b ...byte) []byte { return b }

// indirect encodes a call_indirect through the given entry of table 0, with the type index typ.
func indirect(entry int64, typ int) []byte {
	return cat(wasm.I32(entry), ops(0x11), wasm.Uint(uint64(typ)), ops(0))
}

// entries encodes an element segment that places functions at the start of table 0.
func entries(functions ...int) []byte {
	var numbers [][]byte
	for _, f := range functions {
		numbers = append(numbers, wasm.Uint(uint64(f)))
	}
	return cat(ops(0), wasm.I32(0), ops(wasm.OpEnd), wasm.Vec(numbers...))
}

// Addresses of the response and the request.
const (
	answerAt = 16
	heapAt   = 1024
)

// Function indexes in a module without imports: dynamo_alloc, dynamo_resolve_v1, and the first
// additional function.
const (
	alloc   = 0
	resolve = 1
	extra   = 2
)

// answers returns a module that runs code, which must leave the stack empty, and responds with r.
// Without imports, the functions in more start at index extra.
func answers(r frame.Response, code []byte, more ...wasm.Func) moduleSpec {
	raw := frame.AppendResponse(nil, r)
	return answersRaw(raw, code, more...)
}

func answersRaw(raw, code []byte, more ...wasm.Func) moduleSpec {
	merge := cat(code, wasm.I64(answerAt<<32|int64(len(raw))))
	return moduleSpec{wasm.Resolver(heapAt, merge).WithData(answerAt, raw).WithFuncs(more...)}
}

// runs returns a module that runs code and then responds with the value "merged".
func runs(code []byte, more ...wasm.Func) moduleSpec {
	return answers(frame.Response{Payload: []byte("merged")}, code, more...)
}

// importing sets the module's imported functions. They take the function indexes from 0, so the
// indexes of the exports are shifted.
func (p moduleSpec) importing(imports ...wasm.Import) moduleSpec {
	return moduleSpec{p.WithImports(imports...)}
}

func wasi(name, params string) wasm.Import {
	return wasm.Import{Module: "wasi_snapshot_preview1", Name: name, Params: params, Results: "i"}
}

func (p moduleSpec) withPages(n uint64) moduleSpec {
	p.Memory = wasm.Pages(n)
	return p
}

// exporting adds an exported function.
func (p moduleSpec) exporting(name string, f wasm.Func) moduleSpec {
	return moduleSpec{p.WithExport(name, f)}
}

// withTable adds a table of n entries.
func (p moduleSpec) withTable(n uint64, functions ...int) moduleSpec {
	p.Tables = append(p.Tables, cat(ops(funcRef, 0), wasm.Uint(n)))
	if len(functions) > 0 {
		p.Elements = append(p.Elements, entries(functions...))
	}
	return p
}
