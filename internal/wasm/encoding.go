package wasm

import (
	"encoding/binary"
	"slices"
)

// Uint encodes n as unsigned LEB128.
func Uint(n uint64) []byte { return binary.AppendUvarint(nil, n) }

// Int encodes n as signed LEB128.
func Int(n int64) []byte {
	var b []byte
	for n < -64 || n > 63 {
		b = append(b, byte(n)|0x80)
		n >>= 7
	}
	return append(b, byte(n)&0x7f)
}

// Vec encodes the number of items, followed by the items.
func Vec(items ...[]byte) []byte { return append(Uint(uint64(len(items))), slices.Concat(items...)...) }

// String encodes the length of s, followed by s.
func String(s string) []byte { return sized([]byte(s)) }

func sized(b []byte) []byte { return append(Uint(uint64(len(b))), b...) }

// indexed encodes an opcode or a kind, followed by an index.
func indexed(first byte, index int) []byte { return append([]byte{first}, Uint(uint64(index))...) }

// Section encodes a section.
func Section(id byte, content []byte) []byte { return append([]byte{id}, sized(content)...) }

// ValueType encodes the type that a letter stands for.
func ValueType(letter rune) byte {
	return map[rune]byte{'i': 0x7f, 'I': 0x7e, 'f': 0x7d, 'F': 0x7c, 'v': 0x7b, 'r': 0x70, 'x': 0x6f}[letter]
}

// FuncType encodes a function type.
func FuncType(params, results string) []byte {
	t := []byte{0x60}
	for _, letters := range []string{params, results} {
		t = append(t, Uint(uint64(len(letters)))...)
		for _, letter := range letters {
			t = append(t, ValueType(letter))
		}
	}
	return t
}

// Pages encodes the limits of a memory that starts with n pages and has no maximum.
func Pages(n uint64) []byte { return append([]byte{0}, Uint(n)...) }

// Global encodes a global. mutable is 0 or 1, and init is the instruction that gives its first value.
func Global(valueType rune, mutable byte, init []byte) []byte {
	return slices.Concat([]byte{ValueType(valueType), mutable}, init, []byte{OpEnd})
}

// ActiveData encodes a data segment that places content at an address.
func ActiveData(addr int64, content []byte) []byte {
	return slices.Concat([]byte{0}, I32(addr), []byte{OpEnd}, sized(content))
}
