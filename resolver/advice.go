package resolver

import (
	"strings"

	"dynamo/resolver/sandbox/wasi"
)

// envModule is the default import module of most compilers.
const envModule = "env"

// importAdvice explains where an unsupported import comes from and how to avoid it.
func importAdvice(module, name string) string {
	switch {
	case module == envModule && name == "seed":
		return "AssemblyScript's Math.random needs a seed of the host, and a merge must be a function of its siblings: " +
			"do without it, or give it a constant one with --use seed=FILE/FUNCTION and FILE.ts among the sources"
	case module == envModule && (name == "trace" || strings.HasPrefix(name, "console.") || strings.HasPrefix(name, "Date.")):
		return "AssemblyScript's browser functions are not available: build without them, or with --use " + name + "=FILE/FUNCTION"
	case module == envModule && (strings.HasPrefix(name, "__cxa_") || strings.HasPrefix(name, "invoke_") || strings.HasPrefix(name, "_Unwind_")):
		return "it belongs to C++ exceptions: build with -fno-exceptions"
	case module == envModule && strings.Contains(name, "setjmp"), module == envModule && strings.Contains(name, "longjmp"):
		return "setjmp and longjmp are not supported: build with -sSUPPORT_LONGJMP=0, or without them"
	case module == envModule && (strings.HasPrefix(name, "emscripten_") || strings.HasPrefix(name, "_emscripten_") || strings.HasPrefix(name, "__syscall_")),
		len(module) == 1 && len(name) <= 2: // Emscripten's short names
		return "it belongs to Emscripten's JavaScript: build with -sSTANDALONE_WASM --no-entry"
	case module == envModule:
		return "a function was declared and not linked: link the library that has it, and without --allow-undefined"
	case module == "gojs" || module == "go":
		return "it belongs to Go's JavaScript: build with GOOS=wasip1 instead of GOOS=js (TinyGo: -target=wasip1)"
	case module == "wbg" || strings.HasPrefix(module, "__wbindgen"):
		return "it belongs to wasm-bindgen's JavaScript: build without the crate wasm-bindgen, and those that need it, such as js-sys"
	case strings.HasPrefix(module, "wasi:"), module == "wasi_unstable", module == "wasi_snapshot_preview2":
		return "the host has " + wasi.Module + ": build for it (Rust: --target wasm32-wasip1)"
	}
	return ""
}

// startAdvice is the warning for a module that exports a merge function but was built as a program
// instead of a library. Its globals stay uninitialized: _start would set them, but it also runs main
// and the destructors, so the host cannot call it before a merge.
const startAdvice = "the module exports _start and no _initialize: in the function form _start is not run, and globals that it sets up stay unset; " +
	"build a library: -mexec-model=reactor (C, C++, Zig), -sSTANDALONE_WASM --no-entry (Emscripten), -buildmode=c-shared (Go, TinyGo), " +
	"--crate-type=cdylib (Rust), --exportStart _initialize (AssemblyScript)"
