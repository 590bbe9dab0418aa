// Package wasm assembles WebAssembly modules for tests and simulations. It validates nothing, so it
// can also build modules that no toolchain emits. It shares no code with the parser that they test.
//
// Value types are written as letters: i and I for i32 and i64, f and F for f32 and f64, v for v128,
// r for funcref and x for externref.
package wasm

import (
	"bytes"
	"slices"
)

// Header starts every module. By itself, it is an empty module.
const Header = "\x00asm\x01\x00\x00\x00"

// Section IDs.
const (
	CustomSection = iota
	TypeSection
	ImportSection
	FunctionSection
	TableSection
	MemorySection
	GlobalSection
	ExportSection
	StartSection
	ElementSection
	CodeSection
	DataSection
	DataCountSection
)

// Module describes a module. Its byte slices are already encoded. Functions are numbered from 0, first
// Imports and then Funcs.
type Module struct {
	// Types precede the types that Encode adds for the functions.
	Types   [][]byte
	Imports []Import
	Funcs   []Func
	Tables  [][]byte
	// Memory holds the limits of the memory, or nil for no memory. See [Pages].
	Memory  []byte
	Globals [][]byte
	Exports []Export
	// Start is the index of the start function, or 0 for none.
	Start    int
	Elements [][]byte
	Data     [][]byte
	// HasDataCount adds the data count section, which memory.init and data.drop need.
	HasDataCount bool
	// Custom is the name and the content of a custom section, or nil.
	Custom []byte
}

// Import is an imported function.
type Import struct{ Module, Name, Params, Results string }

// Func is a function of the module itself.
type Func struct {
	Params, Results string
	// Locals is the encoded vector of locals, or nil for none.
	Locals []byte
	// Code is the body without its final end opcode.
	Code []byte
}

// Export is an exported function, table, memory or global.
type Export struct {
	Name  string
	Kind  byte
	Index int
}

// Kinds of exports.
const (
	KindFunc = iota
	KindTable
	KindMemory
	KindGlobal
)

// ExportFunc exports the function with the given index.
func ExportFunc(name string, index int) Export { return Export{name, KindFunc, index} }

// ExportMemory exports the memory as "memory".
func ExportMemory() Export { return Export{"memory", KindMemory, 0} }

// Resolver returns a resolver with one page of memory. Function 0 is dynamo_alloc, which always returns
// requestAddr. Function 1 is dynamo_resolve_v1, with the given code.
func Resolver(requestAddr int64, code []byte) Module {
	m := Module{Memory: Pages(1), Exports: []Export{ExportMemory()}}
	m = m.WithExport("dynamo_alloc", Func{Params: "i", Results: "i", Code: I32(requestAddr)})
	return m.WithExport("dynamo_resolve_v1", Func{Params: "ii", Results: "I", Code: code})
}

// WithFuncs adds functions.
func (m Module) WithFuncs(funcs ...Func) Module {
	m.Funcs = slices.Concat(m.Funcs, funcs)
	return m
}

// WithExport adds a function and exports it.
func (m Module) WithExport(name string, f Func) Module {
	m.Exports = append(slices.Clip(m.Exports), ExportFunc(name, len(m.Imports)+len(m.Funcs)))
	return m.WithFuncs(f)
}

// WithImports adds imports to a module that has none. They take the first function indexes, so it shifts
// the indexes of the exports. It does not change the code.
func (m Module) WithImports(imports ...Import) Module {
	m.Imports = imports
	m.Exports = slices.Clone(m.Exports)
	for i, e := range m.Exports {
		if e.Kind == KindFunc {
			m.Exports[i].Index += len(imports)
		}
	}
	return m
}

// WithData adds a data segment that places content at an address.
func (m Module) WithData(addr int64, content []byte) Module {
	m.Data = append(slices.Clip(m.Data), ActiveData(addr, content))
	return m
}

// ownTypes is the number of Funcs that get their own entry in the type section, so that tests can derive
// a type index from a function index. Later functions reuse an equal type, so that a module with very
// many functions does not also have very many types.
const ownTypes = 1000

// Encode returns the module in the binary format. It omits empty sections.
func (m Module) Encode() []byte {
	var imports, functions, exports, bodies [][]byte
	types := slices.Clone(m.Types)
	for _, f := range m.Imports {
		imports = append(imports, slices.Concat(String(f.Module), String(f.Name), indexed(KindFunc, len(types))))
		types = append(types, FuncType(f.Params, f.Results))
	}
	for i, f := range m.Funcs {
		funcType := FuncType(f.Params, f.Results)
		index := slices.IndexFunc(types, func(t []byte) bool { return bytes.Equal(t, funcType) })
		if index < 0 || i < ownTypes {
			index = len(types)
			types = append(types, funcType)
		}
		functions = append(functions, Uint(uint64(index)))
		bodies = append(bodies, f.Body())
	}
	for _, e := range m.Exports {
		exports = append(exports, slices.Concat(String(e.Name), indexed(e.Kind, e.Index)))
	}

	out := []byte(Header)
	add := func(id byte, content []byte) { out = append(out, Section(id, content)...) }
	addVec := func(id byte, items [][]byte) {
		if len(items) > 0 {
			add(id, Vec(items...))
		}
	}
	if m.Custom != nil {
		add(CustomSection, m.Custom)
	}
	addVec(TypeSection, types)
	addVec(ImportSection, imports)
	addVec(FunctionSection, functions)
	addVec(TableSection, m.Tables)
	if m.Memory != nil {
		add(MemorySection, Vec(m.Memory))
	}
	addVec(GlobalSection, m.Globals)
	addVec(ExportSection, exports)
	if m.Start > 0 {
		add(StartSection, Uint(uint64(m.Start)))
	}
	addVec(ElementSection, m.Elements)
	if m.HasDataCount {
		add(DataCountSection, Uint(uint64(len(m.Data))))
	}
	addVec(CodeSection, bodies)
	addVec(DataSection, m.Data)
	return out
}

// Body returns the function's entry in the code section.
func (f Func) Body() []byte {
	locals := f.Locals
	if locals == nil {
		locals = Vec()
	}
	return sized(slices.Concat(locals, f.Code, []byte{OpEnd}))
}
