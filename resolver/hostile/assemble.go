package hostile

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"dynamo/resolver/frame"
)

// moduleSpec describes a module to assemble. Imports are numbered first, then bodies.
type moduleSpec struct {
	imports  []function // name is "module.name"
	bodies   []function
	exports  []export
	pages    uint64
	tables   [][]byte
	globals  [][]byte
	start    int // number of a function, or 0
	elements [][]byte
	data     [][]byte
	passive  bool // emit a data count section for passive segments
}

// function declares a function. params and results have one letter per type: i = i32, I = i64, v =
// v128.
type function struct {
	name            string
	params, results string
	locals          []byte // encoded; nil: none
	code            []byte // without the last end
}

type export struct {
	name  string
	kind  byte
	index int
}

func cat(b ...[]byte) []byte { return slices.Concat(b...) }

func unsigned(n uint64) []byte { return binary.AppendUvarint(nil, n) }

func signed(n int64) []byte {
	var b []byte
	for n < -64 || n > 63 {
		b = append(b, byte(n)|0x80)
		n >>= 7
	}
	return append(b, byte(n)&0x7f)
}

func list(items ...[]byte) []byte { return append(unsigned(uint64(len(items))), cat(items...)...) }

func text(s string) []byte { return append(unsigned(uint64(len(s))), s...) }

func section(id byte, content []byte) []byte {
	return cat([]byte{id}, unsigned(uint64(len(content))), content)
}

func typeOf(f function) []byte {
	t := []byte{0x60}
	for _, types := range []string{f.params, f.results} {
		t = append(t, unsigned(uint64(len(types)))...)
		t = append(t, strings.NewReplacer("i", "\x7f", "I", "\x7e", "v", "\x7b").Replace(types)...)
	}
	return t
}

const header = "\x00asm\x01\x00\x00\x00"

// ownTypes is the number of function bodies that get their own entry in the type section, at the
// same index as the function. Later functions reuse an equal type.
const ownTypes = 1000

// build encodes the module.
func (p moduleSpec) build() []byte {
	var types, imports, functions, exports, bodies [][]byte
	for i, f := range p.imports {
		from, name, _ := strings.Cut(f.name, ".")
		types = append(types, typeOf(f))
		imports = append(imports, cat(text(from), text(name), []byte{0}, unsigned(uint64(i))))
	}
	for i, f := range p.bodies {
		typ := slices.IndexFunc(types, func(t []byte) bool { return bytes.Equal(t, typeOf(f)) })
		if typ < 0 || i < ownTypes {
			typ = len(types)
			types = append(types, typeOf(f))
		}
		functions = append(functions, unsigned(uint64(typ)))
		bodies = append(bodies, body(f))
	}
	for _, e := range p.exports {
		exports = append(exports, cat(text(e.name), []byte{e.kind}, unsigned(uint64(e.index))))
	}
	out := cat([]byte(header), section(1, list(types...)), section(2, list(imports...)), section(3, list(functions...)))
	if len(p.tables) > 0 {
		out = append(out, section(4, list(p.tables...))...)
	}
	out = append(out, section(5, list(cat([]byte{0}, unsigned(p.pages))))...)
	if len(p.globals) > 0 {
		out = append(out, section(6, list(p.globals...))...)
	}
	out = append(out, section(7, list(exports...))...)
	if p.start != 0 {
		out = append(out, section(8, unsigned(uint64(p.start)))...)
	}
	if len(p.elements) > 0 {
		out = append(out, section(9, list(p.elements...))...)
	}
	if p.passive {
		out = append(out, section(12, unsigned(uint64(len(p.data))))...)
	}
	out = append(out, section(10, list(bodies...))...)
	if len(p.data) > 0 {
		out = append(out, section(11, list(p.data...))...)
	}
	return out
}

func body(f function) []byte {
	locals := f.locals
	if locals == nil {
		locals = []byte{0}
	}
	return text(string(cat(locals, f.code, []byte{opEnd})))
}

// Opcodes.
const (
	opLoop    = 0x03
	opIf      = 0x04
	opEnd     = 0x0b
	opBr      = 0x0c
	opBrIf    = 0x0d
	opDrop    = 0x1a
	blockNone = 0x40
	funcRef   = 0x70
	kindFunc  = 0
	kindMem   = 2
)

// ops and the functions below encode instructions.
func ops(b ...byte) []byte       { return b }
func i32(n int64) []byte         { return append([]byte{0x41}, signed(n)...) }
func i64(n int64) []byte         { return append([]byte{0x42}, signed(n)...) }
func call(f int) []byte          { return append([]byte{0x10}, unsigned(uint64(f))...) }
func get(local int) []byte       { return append([]byte{0x20}, unsigned(uint64(local))...) }
func loop(code ...[]byte) []byte { return cat(ops(opLoop, blockNone), cat(code...), ops(opEnd)) }

// forever repeats code.
func forever(code ...[]byte) []byte { return loop(cat(code...), ops(opBr, 0)) }

// indirect encodes a call_indirect through the given entry of table 0, with the type index typ.
func indirect(entry int64, typ int) []byte {
	return cat(i32(entry), ops(0x11), unsigned(uint64(typ)), ops(0))
}

// active encodes an active data segment, which places content at the given address.
func active(at int64, content []byte) []byte {
	return cat(ops(0), i32(at), ops(opEnd), text(string(content)))
}

// entries encodes an element segment that places functions at the start of table 0.
func entries(functions ...int) []byte {
	var numbers [][]byte
	for _, f := range functions {
		numbers = append(numbers, unsigned(uint64(f)))
	}
	return cat(ops(0), i32(0), ops(opEnd), list(numbers...))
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
func answers(r frame.Response, code []byte, more ...function) moduleSpec {
	raw := frame.AppendResponse(nil, r)
	return answersRaw(raw, code, more...)
}

func answersRaw(raw, code []byte, more ...function) moduleSpec {
	p := moduleSpec{pages: 1, data: [][]byte{active(answerAt, raw)}}
	p.bodies = append([]function{
		{params: "i", results: "i", code: i32(heapAt)},
		{params: "ii", results: "I", code: cat(code, i64(answerAt<<32|int64(len(raw))))},
	}, more...)
	p.exports = []export{{"memory", kindMem, 0}, {"dynamo_alloc", kindFunc, alloc}, {"dynamo_resolve_v1", kindFunc, resolve}}
	return p
}

// runs returns a module that runs code and then responds with the value "merged".
func runs(code []byte, more ...function) moduleSpec {
	return answers(frame.Response{Payload: []byte("merged")}, code, more...)
}

// importing sets the module's imported functions. They take the function indexes from 0, so the
// indexes of the exports are shifted.
func (p moduleSpec) importing(names ...function) moduleSpec {
	p.imports = names
	for i := range p.exports {
		if p.exports[i].kind == kindFunc {
			p.exports[i].index += len(names)
		}
	}
	return p
}

func wasi(name, params string) function {
	return function{name: "wasi_snapshot_preview1." + name, params: params, results: "i"}
}

func (p moduleSpec) withPages(n uint64) moduleSpec {
	p.pages = n
	return p
}

// exporting adds an exported function to a module without imports.
func (p moduleSpec) exporting(name string, f function) moduleSpec {
	p.bodies = append(p.bodies, f)
	p.exports = append(p.exports, export{name, kindFunc, len(p.bodies) - 1})
	return p
}

// withTable adds a table of n entries.
func (p moduleSpec) withTable(n uint64, functions ...int) moduleSpec {
	p.tables = append(p.tables, cat(ops(funcRef, 0), unsigned(n)))
	if len(functions) > 0 {
		p.elements = append(p.elements, entries(functions...))
	}
	return p
}
