// Package rigged derives variants of resolver modules for simulations: equivalent versions,
// versions that fail, and versions that violate the merge laws.
package rigged

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"dynamo/internal/wasm"
)

const mergeExport = "dynamo_resolve_v1"

// Version returns an equivalent module with a different hash, by appending a custom section.
func Version(module []byte, n int) []byte {
	return append(slices.Clone(module), wasm.Section(wasm.CustomSection, named("rigged", wasm.Uint(uint64(n))))...)
}

// Trapping returns a module that traps if the length of a merge request is a multiple of every.
func Trapping(module []byte, every byte) ([]byte, error) {
	return wrapMerge(module, every, wasm.OpUnreachable)
}

// ExhaustingFuel is like Trapping, but the module runs out of fuel instead.
func ExhaustingFuel(module []byte, every byte) ([]byte, error) {
	return wrapMerge(module, every, wasm.Forever()...)
}

// SelectingSibling returns a module that always picks the sibling at index, so its result depends
// on sibling order.
func SelectingSibling(index byte) []byte {
	response := []byte{4, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, index, 0, 0, 0}
	// The request is stored at address 64, and the response at address 0.
	return wasm.Resolver(64, wasm.I64(int64(len(response)))).WithData(0, response).Encode()
}

type section struct {
	id   byte
	body []byte
}

func named(name string, rest []byte) []byte {
	return append(wasm.String(name), rest...)
}

var errMalformed = errors.New("rigged: malformed or unsupported module")

// wrapMerge wraps the module's merge function in one that first runs code if the request length is
// a multiple of every.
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
	out := []byte(wasm.Header)
	for _, s := range sections {
		r := reader{b: s.body}
		switch s.id {
		case wasm.FunctionSection: // precedes the export section
			functions = r.uint()
			all, kind := r.b, uint64(0)
			for range inner + 1 {
				kind = r.uint()
			}
			s.body = binary.AppendUvarint(append(wasm.Uint(functions+1), all...), kind)
		case wasm.ExportSection:
			n := r.uint()
			s.body = wasm.Uint(n)
			for i := uint64(0); i < n && !r.bad; i++ {
				name, kind, index := string(r.take(r.uint())), r.take(1), r.uint()
				if name == mergeExport {
					index = imports + functions
				}
				s.body = binary.AppendUvarint(append(s.body, named(name, kind)...), index)
			}
		case wasm.CodeSection:
			n := r.uint()
			wrapper := wasm.Func{Code: slices.Concat(
				wasm.Get(1), wasm.I32(int64(every)), []byte{wasm.OpI32RemU, wasm.OpI32Eqz},
				[]byte{wasm.OpIf, wasm.NoResult}, code, []byte{wasm.OpEnd},
				wasm.Get(0), wasm.Get(1), wasm.Call(int(imports+inner)),
			)}
			s.body = slices.Concat(wasm.Uint(n+1), r.b, wrapper.Body())
		}
		if r.bad {
			return nil, errMalformed
		}
		out = append(out, wasm.Section(s.id, s.body)...)
	}
	return out, nil
}

// findMerge returns the index of the merge function among the module's own functions, and the
// number of imported functions, which are numbered first.
func findMerge(sections []section) (own, imports uint64, err error) {
	for _, s := range sections {
		switch s.id {
		case wasm.ImportSection: // A resolver can import only functions.
			imports = (&reader{b: s.body}).uint()
		case wasm.ExportSection:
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
	if len(module) < len(wasm.Header) || string(module[:len(wasm.Header)]) != wasm.Header {
		return nil, errMalformed
	}
	for r := (reader{b: module[len(wasm.Header):]}); len(r.b) > 0; {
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
