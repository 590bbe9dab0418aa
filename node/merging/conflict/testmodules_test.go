package conflict

import "dynamo/internal/wasm"

// moduleWithCode returns a module whose merge is the given code.
func moduleWithCode(code ...byte) []byte {
	return wasm.Resolver(16, code).Encode()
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
