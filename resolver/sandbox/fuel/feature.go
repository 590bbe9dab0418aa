package fuel

import "fmt"

// feature is an unsupported WebAssembly extension. Users know their compiler's flags rather than
// opcodes, so errors name the feature and the flags that disable it.
type feature int

const (
	exceptions feature = iota
	threads
	tailCalls
	garbageCollection
	relaxedSIMD
	memory64
	severalMemories
	extendedConstants
	wideArithmetic
	importedMemory
	dynamicLinking
)

// describe returns an error message for the feature and advice on building without it.
func (f feature) describe() (what, instead string) {
	switch f {
	case exceptions:
		return "WebAssembly exceptions are not supported",
			"build with -fno-exceptions and without -fwasm-exceptions (C++), with -C panic=abort (Rust), without setjmp (C)"
	case threads:
		return "threads and atomics (shared memory) are not supported",
			"build without -pthread and -matomics (C, C++), for wasm32-wasip1 instead of wasm32-wasip1-threads (Rust), without --enable threads (AssemblyScript)"
	case tailCalls:
		return "tail calls are not supported", "build with -mno-tail-call (C, C++), -C target-feature=-tail-call (Rust)"
	case garbageCollection:
		return "garbage collection (struct, array and typed function references) is not supported",
			"choose a compiler's target with linear memory, such as --target wasm instead of wasm-gc (MoonBit); Kotlin and Dart have none"
	case relaxedSIMD:
		return "relaxed SIMD is not supported: its results depend on the processor", "build with -mno-relaxed-simd (C, C++), -C target-feature=-relaxed-simd (Rust)"
	case memory64:
		return "memory64 (64-bit addresses) is not supported", "build for wasm32 instead of wasm64, without -sMEMORY64 (Emscripten)"
	case severalMemories:
		return "several memories (multi-memory) are not supported", "build without -mmultimemory, and without --enable-multimemory of Binaryen's tools"
	case extendedConstants:
		return "extended constant expressions are not supported", "build with -mno-extended-const (C, C++), -C target-feature=-extended-const (Rust)"
	case wideArithmetic:
		return "wide arithmetic is not supported", "build with -mno-wide-arithmetic (C, C++), -C target-feature=-wide-arithmetic (Rust)"
	case importedMemory:
		return "only functions can be imported, not a memory", "link without --import-memory (-sIMPORTED_MEMORY of Emscripten, --importMemory of AssemblyScript); an object file has to be linked first"
	default: // dynamicLinking
		return "only functions can be imported, not tables and globals", "link statically: without -shared, -fPIC and -sSIDE_MODULE, without --importTable"
	}
}

// componentAdvice is the error text for a WebAssembly component, such as the output of jco or of
// Rust's wasm32-wasip2 target.
const componentAdvice = "this is a component (component model), and nodes run core modules; " +
	"build for wasm32-wasip1 instead of wasm32-wasip2, without `wasm-tools component new` or jco"

// notModule rejects a file with the wrong header.
func (c *cursor) notModule(advice string) {
	c.pos = 0
	c.fail(CodeMalformed, "not a WebAssembly binary module of version 1%s", advice)
}

// unsupported rejects a feature. detail names the construct that uses it.
func (c *cursor) unsupported(f feature, detail string, args ...any) {
	what, instead := f.describe()
	c.fail(CodeUnsupported, "%s (%s): %s", what, fmt.Sprintf(detail, args...), instead)
}

// featureOf returns the feature that a one-byte opcode, or the first byte of a longer one, belongs to.
func featureOf(op byte) (feature, bool) {
	switch op {
	case 0x06, 0x07, 0x08, 0x09, 0x0a, 0x18, 0x19, 0x1f: // try, catch, throw, rethrow, throw_ref, delegate, catch_all, try_table
		return exceptions, true
	case 0x12, 0x13, 0x15: // return_call, return_call_indirect, return_call_ref
		return tailCalls, true
	case 0x14, 0xd3, 0xd4, 0xd5, 0xd6, 0xfb: // call_ref, ref.eq, ref.as_non_null, br_on_null, br_on_non_null, struct.new and others
		return garbageCollection, true
	case 0xfe:
		return threads, true
	}
	return 0, false
}

// featureOfType returns the feature that a value type or type form belongs to.
func featureOfType(t byte) (feature, bool) {
	switch t {
	case 0x69, 0x74: // exnref, nullexnref
		return exceptions, true
	case 0x4c, 0x4d, 0x4e, 0x4f, 0x50, 0x5e, 0x5f, 0x63, 0x64, 0x6a, 0x6b, 0x6c, 0x6d, 0x6e, 0x71, 0x72, 0x73:
		return garbageCollection, true // rec, sub, array, struct, ref, and the heap types
	}
	return 0, false
}

// failOpcode rejects an unknown opcode.
func (c *cursor) failOpcode(op byte) {
	if f, known := featureOf(op); known {
		c.unsupported(f, "opcode %#x", op)
		return
	}
	c.fail(CodeUnsupported, "opcode %#x is not part of WebAssembly 2.0", op)
}

// failType rejects an unknown type.
func (c *cursor) failType(what string, t byte) {
	if f, known := featureOfType(t); known {
		c.unsupported(f, "%s %#x", what, t)
		return
	}
	c.fail(CodeUnsupported, "%s %#x", what, t)
}

// Flag bits in the limits of a memory or table.
const (
	boundsHasMax = 1
	boundsShared = 2
	bounds64     = 4
)

// failLimits rejects limit flags that are not part of WebAssembly 2.0.
func (c *cursor) failLimits(flag byte) {
	switch {
	case flag&^(boundsHasMax|boundsShared|bounds64) != 0:
		c.fail(CodeUnsupported, "limits of kind %#x, such as custom page sizes", flag)
	case flag&boundsShared != 0:
		c.unsupported(threads, "shared memory")
	default:
		c.unsupported(memory64, "64-bit memory or table")
	}
}
