package conflict

import "slices"

// moduleWithCode returns a module whose merge is the given code.
func moduleWithCode(code ...byte) []byte {
	section := func(id byte, content []byte) []byte { return slices.Concat([]byte{id, byte(len(content))}, content) }
	export := func(name string, kind, index byte) []byte {
		return slices.Concat([]byte{byte(len(name))}, []byte(name), []byte{kind, index})
	}
	return slices.Concat([]byte("\x00asm\x01\x00\x00\x00"),
		section(1, []byte{2, 0x60, 1, 0x7f, 1, 0x7f, 0x60, 2, 0x7f, 0x7f, 1, 0x7e}),
		section(3, []byte{2, 0, 1}),
		section(5, []byte{1, 0, 1}),
		section(7, slices.Concat([]byte{3}, export("memory", 2, 0), export("dynamo_alloc", 0, 0), export("dynamo_resolve_v1", 0, 1))),
		section(10, slices.Concat([]byte{2, 4, 0, 0x41, 16, 0x0b, byte(len(code) + 2), 0}, code, []byte{0x0b})),
	)
}

// loopingModule's merge never returns, and trappingModule's always traps.
func loopingModule() []byte { return moduleWithCode(0x03, 0x40, 0x0c, 0, 0x0b, 0x42, 0) }

func trappingModule() []byte { return moduleWithCode(0x00) }

// deletingModule returns a module that always returns a delete, but does not request tombstones.
func deletingModule() []byte { return moduleWithCode(0x41, 0, 0x41, 1, 0x36, 2, 0, 0x42, 12) }

// countingModule returns a module that returns its sibling count, which is at byte 22 of a request for
// the key k in carts.
func countingModule() []byte {
	return moduleWithCode(0x41, 8, 0x41, 1, 0x36, 2, 0, 0x41, 12, 0x41, 0, 0x2d, 0, 16+22, 0x41, '0', 0x6a, 0x3a, 0, 0, 0x42, 13)
}
