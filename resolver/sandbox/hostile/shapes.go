package hostile

import (
	"bytes"

	"dynamo/internal/wasm"
)

// Shapes returns modules that stress the parser or the compiler.
func Shapes() []Attack {
	with := func(code []byte) moduleSpec { return runs(nil, wasm.Func{Code: code}) }
	locals := func(n uint64) moduleSpec {
		return runs(nil, wasm.Func{Locals: cat(ops(1), wasm.Uint(n), ops(0x7f))})
	}
	nested := func(n int, op byte, before []byte) []byte {
		return cat(bytes.Repeat(cat(before, ops(op, wasm.NoResult)), n), bytes.Repeat(ops(wasm.OpEnd), n))
	}
	table := cat(wasm.I32(0), ops(0x0e), wasm.Uint(300_000), make([]byte, 300_001))
	tables, globals, elements, data := runs(nil), runs(nil), runs(nil).withTable(1), runs(nil)
	for range 17 {
		tables = tables.withTable(1)
	}
	for range 10_001 {
		globals.Globals = append(globals.Globals, cat(ops(0x7f, 1), wasm.I32(0), ops(wasm.OpEnd)))
		elements.Elements = append(elements.Elements, entries())
	}
	for range 1<<18 + 1 {
		data.Data = append(data.Data, wasm.ActiveData(0, nil))
	}
	out := []Attack{
		refused("16 MiB of dense code", "too_complex", runs(nil, dense(4, 4*mib-200)...)),
		refused("more than 16 MiB", "too_large", runs(nil, dense(5, 4*mib-200)...)),
		refused("a function of 5 MiB", "too_complex", runs(nil, dense(1, 5*mib)...)),
		refused("100,001 functions", "too_complex", manyFunctions(100_001)),
		refused("10,001 locals", "too_complex", locals(10_001)),
		{Name: "2^32-1 locals in 33 bytes", Module: bomb(), Refused: "too_complex"},
		refused("2^32-1 locals in several runs", "too_complex", runs(nil, wasm.Func{Locals: cat(ops(3), wasm.Uint(1<<31), ops(0x7e), wasm.Uint(1<<31), ops(0x7e), wasm.Uint(1<<31), ops(0x7b))})),
		refused("9,999 locals in each of 200 functions", "too_complex", runs(nil, many(200, wasm.Func{Locals: cat(ops(1), wasm.Uint(9999), ops(0x7f))})...)),
		refused("blocks nested 100,000 deep", "too_complex", with(nested(100_000, 0x02, nil))),
		refused("loops nested 100,000 deep", "too_complex", with(nested(100_000, wasm.OpLoop, nil))),
		refused("ifs nested 100,000 deep", "too_complex", with(nested(100_000, wasm.OpIf, wasm.I32(1)))),
		refused("100,000 ifs", "too_complex", with(bytes.Repeat(cat(wasm.I32(1), ops(wasm.OpIf, wasm.NoResult, wasm.OpEnd)), 100_000))),
		refused("br_table of 300,001", "too_complex", with(table)),
		refused("table of 2^32-1 entries", "too_complex", runs(nil).withTable(1<<32-1)),
		refused("18 tables", "too_complex", tables.withTable(1)),
		refused("10,001 globals", "too_complex", globals),
		refused("10,001 element segments", "too_complex", elements),
		refused("262,145 data segments", "too_complex", data),
		refused("import that does not exist", "unknown_import", runs(nil).importing(wasm.Import{Module: "env", Name: "system", Params: "i", Results: "i"})),
		refused("import of another type", "unknown_import", runs(nil).importing(wasm.Import{Module: "dynamo", Name: "log", Params: "I"})),
		refused("import of the host's own", "reserved", runs(nil).importing(wasm.Import{Module: "dynamo_host", Name: "yield"})),
		{Name: "not a module", Module: []byte("#!/bin/sh\nreboot\n"), Refused: "malformed"},
		{Name: "nothing but a header", Module: []byte(wasm.Header), Refused: "missing_export"},
		refused("ill-typed code", "compile", with(ops(0x6a))),
		merges("100 functions of 4 KB", runs(nil, dense(100, 4000)...)),
		merges("5,000 functions", manyFunctions(5000)),
		merges("9,000 locals", locals(9000)),
		merges("blocks nested 3,000 deep", with(nested(3000, 0x02, nil))),
		merges("br_table of 10,001", with(cat(wasm.I32(0), ops(0x0e), wasm.Uint(10_000), make([]byte, 10_001)))),
		merges("a table of 65,536", runs(nil).withTable(65536)),
		merges("8,000 globals", func() moduleSpec { p := globals; p.Globals = p.Globals[:8000]; return p }()),
		merges("15 MiB of data in 64 MiB of memory", func() moduleSpec {
			p := runs(nil).withPages(defaultMaxPages)
			p.Data = append(p.Data, wasm.ActiveData(heapAt, bytes.Repeat([]byte{1}, 15*mib)))
			return p
		}()),
	}
	return append(append(out, imported()...), falseCounts()...)
}

// imported returns modules with imports other than functions.
func imported() []Attack {
	build := func(what []byte) []byte {
		return cat([]byte(wasm.Header), wasm.Section(1, wasm.Vec(wasm.FuncType("", ""))), wasm.Section(2, wasm.Vec(cat(wasm.String("env"), wasm.String("it"), what))))
	}
	return []Attack{
		{Name: "imported memory", Module: build(ops(2, 0, 1)), Refused: "unsupported"},
		{Name: "imported table", Module: build(ops(1, funcRef, 0, 1)), Refused: "unsupported"},
		{Name: "imported global", Module: build(ops(3, 0x7f, 1)), Refused: "unsupported"},
	}
}

// falseCounts returns tiny modules whose sections claim 2^32-1 entries or bytes.
func falseCounts() []Attack {
	var out []Attack
	most := wasm.Uint(1<<32 - 1)
	for id, what := range []string{"types", "imports", "functions", "tables", "memories", "globals", "exports", "", "element segments", "function bodies", "data segments"} {
		if what == "" {
			continue
		}
		out = append(out, Attack{
			Name: "2^32-1 " + what + " in a few bytes", Refused: "too_complex",
			Module: cat([]byte(wasm.Header), wasm.Section(byte(id+1), cat(most, make([]byte, 10)))),
		})
	}
	return append(out, Attack{Name: "a section of 4 GiB", Module: cat([]byte(wasm.Header), ops(1), most, ops(1)), Refused: "malformed"})
}

// bomb returns a tiny module whose only function declares 2^32-1 locals.
func bomb() []byte {
	locals := cat(ops(1), wasm.Uint(1<<32-1), ops(0x7f))
	return wasm.Module{Funcs: []wasm.Func{{Locals: locals}}}.Encode()
}

// dense returns functions that each have size bytes of arithmetic. Every step uses the result of the
// previous one.
func dense(functions, size int) []wasm.Func {
	step := cat(wasm.I32(77), ops(0x6c), wasm.Get(0), ops(0x6a, 0x22, 0)) // x = x*77 + local
	code := cat(wasm.Get(0), bytes.Repeat(step, size/len(step)), ops(wasm.OpDrop))
	return many(functions, wasm.Func{Params: "i", Code: code})
}

func many(n int, f wasm.Func) []wasm.Func {
	out := make([]wasm.Func, n)
	for i := range out {
		out[i] = f
	}
	return out
}

// manyFunctions is a module of many small functions with one type.
func manyFunctions(n int) moduleSpec { return runs(nil, many(n, wasm.Func{})...) }
