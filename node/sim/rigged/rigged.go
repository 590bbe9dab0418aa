// Package rigged derives variants of resolver modules for simulations: equivalent versions,
// versions that fail, and versions that violate the merge laws.
package rigged

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// WebAssembly section IDs and opcodes.
const (
	customSection   = 0
	typeSection     = 1
	importSection   = 2
	functionSection = 3
	memorySection   = 5
	exportSection   = 7
	codeSection     = 10
	dataSection     = 11

	opUnreachable = 0x00
	opLoop        = 0x03
	opIf          = 0x04
	opEnd         = 0x0b
	opBranch      = 0x0c
	opCall        = 0x10
	opLocalGet    = 0x20
	opI32Const    = 0x41
	opI64Const    = 0x42
	opI32Eqz      = 0x45
	opI32RemU     = 0x70
	noResult      = 0x40
)

const (
	header      = "\x00asm\x01\x00\x00\x00"
	mergeExport = "dynamo_resolve_v1"
)

// Version returns an equivalent module with a different hash, by appending a custom section.
func Version(module []byte, n int) []byte {
	return append(slices.Clone(module), encodeSection(customSection, named("rigged", binary.AppendUvarint(nil, uint64(n))))...)
}

// Trapping returns a module that traps if the length of a merge request is a multiple of every.
func Trapping(module []byte, every byte) ([]byte, error) {
	return wrapMerge(module, every, opUnreachable)
}

// ExhaustingFuel is like Trapping, but the module runs out of fuel instead.
func ExhaustingFuel(module []byte, every byte) ([]byte, error) {
	return wrapMerge(module, every, opLoop, noResult, opBranch, 0, opEnd)
}

// SelectingSibling returns a module that always picks the sibling at index, so its result depends
// on sibling order.
func SelectingSibling(index byte) []byte {
	response := []byte{4, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, index, 0, 0, 0}
	return slices.Concat([]byte(header),
		encodeSection(typeSection, []byte{2, 0x60, 1, 0x7f, 1, 0x7f, 0x60, 2, 0x7f, 0x7f, 1, 0x7e}),
		encodeSection(functionSection, []byte{2, 0, 1}),
		encodeSection(memorySection, []byte{1, 0, 1}),
		encodeSection(exportSection, slices.Concat([]byte{3}, named("memory", []byte{2, 0}), named("dynamo_alloc", []byte{0, 0}), named(mergeExport, []byte{0, 1}))),
		// The request is stored at address 64, and the response at address 0.
		encodeSection(codeSection, []byte{2, 5, 0, opI32Const, 0xc0, 0, opEnd, 4, 0, opI64Const, 16, opEnd}),
		encodeSection(dataSection, slices.Concat([]byte{1, 0, opI32Const, 0, opEnd, byte(len(response))}, response)),
	)
}

type section struct {
	id   byte
	body []byte
}

func encodeSection(id byte, body []byte) []byte {
	return append(binary.AppendUvarint([]byte{id}, uint64(len(body))), body...)
}

func named(name string, rest []byte) []byte {
	return slices.Concat([]byte{byte(len(name))}, []byte(name), rest)
}

var errMalformed = errors.New("rigged: malformed or unsupported module")

// wrapMerge wraps the module's merge function in one that first runs code if the request length is
// a multiple of every. every must be less than 64.
func wrapMerge(module []byte, every byte, code ...byte) ([]byte, error) {
	sections, err := parse(module)
	if err != nil {
		return nil, err
	}
	inner, imports, err := findMerge(sections)
	if err != nil {
		return nil, err
	}
	var functions uint64
	out := []byte(header)
	for _, s := range sections {
		r := reader{b: s.body}
		switch s.id {
		case functionSection: // precedes the export section
			functions = r.uint()
			all, kind := r.b, uint64(0)
			for range inner + 1 {
				kind = r.uint()
			}
			s.body = binary.AppendUvarint(append(binary.AppendUvarint(nil, functions+1), all...), kind)
		case exportSection:
			n := r.uint()
			s.body = binary.AppendUvarint(nil, n)
			for i := uint64(0); i < n && !r.bad; i++ {
				name, kind, index := string(r.take(r.uint())), r.take(1), r.uint()
				if name == mergeExport {
					index = imports + functions
				}
				s.body = binary.AppendUvarint(append(s.body, named(name, kind)...), index)
			}
		case codeSection:
			n := r.uint()
			f := slices.Concat([]byte{0, opLocalGet, 1, opI32Const, every, opI32RemU, opI32Eqz, opIf, noResult}, code, []byte{opEnd, opLocalGet, 0, opLocalGet, 1, opCall})
			f = append(binary.AppendUvarint(f, imports+inner), opEnd)
			s.body = slices.Concat(binary.AppendUvarint(nil, n+1), r.b, binary.AppendUvarint(nil, uint64(len(f))), f)
		}
		if r.bad {
			return nil, errMalformed
		}
		out = append(out, encodeSection(s.id, s.body)...)
	}
	return out, nil
}

// findMerge returns the index of the merge function among the module's own functions, and the
// number of imported functions, which are numbered first.
func findMerge(sections []section) (own, imports uint64, err error) {
	for _, s := range sections {
		switch s.id {
		case importSection: // A resolver can import only functions.
			imports = (&reader{b: s.body}).uint()
		case exportSection:
			r := reader{b: s.body}
			n := r.uint()
			for i := uint64(0); i < n && !r.bad; i++ {
				if name, kind, index := string(r.take(r.uint())), r.take(1), r.uint(); name == mergeExport && !r.bad && kind[0] == 0 && imports <= index && index < maxFunctions {
					return index - imports, imports, nil
				}
			}
		}
	}
	return 0, 0, fmt.Errorf("%w: it does not export %s", errMalformed, mergeExport)
}

// maxFunctions limits the function index that findMerge accepts.
const maxFunctions = 1 << 16

func parse(module []byte) (out []section, err error) {
	if len(module) < len(header) || string(module[:len(header)]) != header {
		return nil, errMalformed
	}
	for r := (reader{b: module[len(header):]}); len(r.b) > 0; {
		id := r.take(1)
		body := r.take(r.uint())
		if r.bad {
			return nil, errMalformed
		}
		out = append(out, section{id[0], body})
	}
	return out, nil
}

// reader decodes a section. After an error, bad is set and all reads return zero values.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) uint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.bad, r.b = true, nil
		return nil
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}
