package fuel_test

import (
	"slices"

	"dynamo/internal/wasm"
)

func ops(b ...byte) []byte          { return b }
func seq(parts ...[]byte) []byte    { return slices.Concat(parts...) }
func repeat(n int, b []byte) []byte { return slices.Concat(slices.Repeat([][]byte{b}, n)...) }

var (
	onePage      = wasm.Pages(1)
	infiniteLoop = wasm.Forever()
)

// singleFunc returns a module with a memory and one function, exported as "f".
func singleFunc(params, results string, locals, code []byte) wasm.Module {
	return wasm.Module{
		Funcs:  []wasm.Func{{Params: params, Results: results, Locals: locals, Code: code}},
		Memory: onePage, Exports: []wasm.Export{wasm.ExportFunc("f", 0), wasm.ExportMemory()},
	}
}
