package wasm

import (
	"encoding/binary"
	"slices"
)

// Opcodes of WebAssembly 2.0, section 5.4.
const (
	OpUnreachable  = 0x00
	OpBlock        = 0x02
	OpLoop         = 0x03
	OpIf           = 0x04
	OpEnd          = 0x0b
	OpBr           = 0x0c
	OpBrIf         = 0x0d
	OpBrTable      = 0x0e
	OpCall         = 0x10
	OpCallIndirect = 0x11
	OpDrop         = 0x1a
	OpLocalGet     = 0x20
	OpLocalSet     = 0x21
	OpLocalTee     = 0x22
	OpGlobalGet    = 0x23
	OpGlobalSet    = 0x24
	OpMemoryGrow   = 0x40
	OpI32Const     = 0x41
	OpI64Const     = 0x42
	OpF32Const     = 0x43
	OpF64Const     = 0x44
	OpI32Eqz       = 0x45
	OpI32Ne        = 0x47
	OpI32RemU      = 0x70
	OpRefNull      = 0xd0
	OpRefFunc      = 0xd2
	OpPrefixFC     = 0xfc
	OpPrefixFD     = 0xfd
	OpV128Const    = 0x0c // after OpPrefixFD
)

// NoResult is the type of a block, loop or if that leaves nothing on the stack.
const NoResult = 0x40

// I32 encodes i32.const.
func I32(n int64) []byte { return append([]byte{OpI32Const}, Int(n)...) }

// I64 encodes i64.const.
func I64(n int64) []byte { return append([]byte{OpI64Const}, Int(n)...) }

// F64Bits encodes f64.const with the given bits.
func F64Bits(bits uint64) []byte { return binary.LittleEndian.AppendUint64([]byte{OpF64Const}, bits) }

// Call encodes call.
func Call(function int) []byte { return indexed(OpCall, function) }

// Get encodes local.get.
func Get(local int) []byte { return indexed(OpLocalGet, local) }

// Set encodes local.set.
func Set(local int) []byte { return indexed(OpLocalSet, local) }

// Tee encodes local.tee.
func Tee(local int) []byte { return indexed(OpLocalTee, local) }

// GlobalGet encodes global.get.
func GlobalGet(global int) []byte { return indexed(OpGlobalGet, global) }

// GlobalSet encodes global.set.
func GlobalSet(global int) []byte { return indexed(OpGlobalSet, global) }

// Block encodes a block without a result.
func Block(body ...[]byte) []byte {
	return slices.Concat([]byte{OpBlock, NoResult}, slices.Concat(body...), []byte{OpEnd})
}

// Loop encodes a loop without a result.
func Loop(body ...[]byte) []byte {
	return slices.Concat([]byte{OpLoop, NoResult}, slices.Concat(body...), []byte{OpEnd})
}

// Forever encodes an infinite loop.
func Forever(body ...[]byte) []byte { return Loop(slices.Concat(body...), []byte{OpBr, 0}) }
