package resolver

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

var mergedFrame = frame.AppendResponse(nil, Response{Payload: []byte("merged")})

// withNames appends a name section with the given function names.
func withNames(module []byte, names ...string) []byte {
	var pairs [][]byte
	for i, name := range names {
		pairs = append(pairs, slices.Concat(wasm.Uint(uint64(i)), wasm.String(name)))
	}
	return append(module, wasm.Section(0, slices.Concat(wasm.String("name"), wasm.Section(0, wasm.String("module")), wasm.Section(1, wasm.Vec(pairs...))))...)
}

func mergeError(t *testing.T, module []byte) error {
	t.Helper()
	_, _, err := mustCompile(t, newRuntime(t, testLimits()), module).Merge(t.Context(), twoSiblings(), 100)
	return err
}

// Compilers initialize globals in _start unless they build a library. Many modules have no such
// globals, so the module loads with a warning, which is repeated in trap errors.
func TestStartIsNotRun(t *testing.T) {
	a := resolverModule(mergedFrame, trapOp, wasm.Func{})
	a.Exports = append(a.Exports, wasm.ExportFunc(exportStart, 2))
	info, err := Check(a.Encode(), testLimits())
	if err != nil || len(info.Warnings) != 1 || !strings.Contains(info.Warnings[0], "-mexec-model=reactor") {
		t.Errorf("got %+v, %v", info, err)
	}
	if err := mergeError(t, a.Encode()); CodeOf(err) != CodeTrap || !strings.Contains(err.Error(), "-buildmode=c-shared") {
		t.Errorf("got %v", err)
	}
	a.Exports = append(a.Exports, wasm.ExportFunc(exportInitialize, 2))
	if info, err := Check(a.Encode(), testLimits()); err != nil || len(info.Warnings) != 0 {
		t.Errorf("with %s: %+v, %v", exportInitialize, info, err)
	}
}

func TestUnknownImportsHaveAdvice(t *testing.T) {
	for name, word := range map[string]string{
		"env.seed": "Math.random", "env.__cxa_throw": "-fno-exceptions", "env.emscripten_resize_heap": "STANDALONE_WASM", "env.hash": "not linked",
		"gojs.runtime.ticks": "GOOS=wasip1", "wbg.__wbg_now": "wasm-bindgen", "wasi:cli/environment@0.2.0.get-environment": "wasm32-wasip1",
	} {
		module, function, _ := strings.Cut(name, ".")
		a := resolverModule(mergedFrame, nil)
		a.Imports = []wasm.Import{{Module: module, Name: function}}
		if _, err := Check(a.Encode(), testLimits()); CodeOf(err) != CodeUnknownImport || !strings.Contains(err.Error(), word) {
			t.Errorf("%s: got %v, want %q", name, err, word)
		}
	}
}

// Emscripten imports this function when building with -sALLOW_MEMORY_GROWTH.
func TestEmscriptenMemoryGrowthImport(t *testing.T) {
	a := resolverModule(mergedFrame, slices.Concat(wasm.I32(0), wasm.Call(0), wasm.I64(16<<32|int64(len(mergedFrame)))))
	a = a.WithImports(wasm.Import{Module: "env", Name: "emscripten_notify_memory_growth", Params: "i"})
	if err := mergeError(t, a.Encode()); err != nil {
		t.Error(err)
	}
}

// AssemblyScript compiles a failed assertion to a call of env.abort.
func TestAssemblyScriptAbort(t *testing.T) {
	text := func(s string) []byte {
		var b []byte
		for _, u := range utf16.Encode([]rune(s)) {
			b = binary.LittleEndian.AppendUint16(b, u)
		}
		return append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...)
	}
	message := text("kein Wagen: ü")
	a := resolverModule(append(message, text("cart.ts")...), slices.Concat(wasm.I32(20), wasm.I32(int64(20+len(message))), wasm.I32(12), wasm.I32(5), wasm.Call(0), trapOp))
	a = a.WithImports(wasm.Import{Module: "env", Name: "abort", Params: "iiii"})
	if err := mergeError(t, a.Encode()); CodeOf(err) != CodeExit || !strings.Contains(err.Error(), "abort: kein Wagen: ü in cart.ts(12:5)") {
		t.Errorf("got %v", err)
	}
	a.Funcs[1].Code = slices.Concat(wasm.I32(-1), wasm.I32(2), wasm.I32(12), wasm.I32(5), wasm.Call(0), trapOp)
	if err := mergeError(t, a.Encode()); CodeOf(err) != CodeExit {
		t.Errorf("out-of-bounds addresses: got %v, want %v", err, CodeExit)
	}
}

// Function names must be correct even though imports and the rewriter shift function indexes.
func TestTrapsNameFunctions(t *testing.T) {
	a := resolverModule(mergedFrame, slices.Concat(wasm.Call(3), wasm.I64(0)), wasm.Func{Code: wasm.Call(4)}, wasm.Func{Code: trapOp})
	a = a.WithImports(wasm.Import{Module: hostModule, Name: "log", Params: "ii"})
	long := strings.Repeat("x", 1000) + "\n"
	for _, c := range []struct{ names, want []string }{
		{[]string{"log", "dynamo_alloc", "dynamo_resolve_v1", "merge", "parse\x1b[2J"}, []string{": unreachable in parse?[2J, called by merge, dynamo_resolve_v1"}},
		{[]string{"log", "alloc", "resolve", long, long}, []string{"in xxx", "xx..., called by resolve"}},
		{nil, []string{"dynamo_resolve_v1: unreachable"}},
	} {
		err := mergeError(t, withNames(a.Encode(), c.names...))
		for _, want := range c.want {
			if CodeOf(err) != CodeTrap || !strings.Contains(err.Error(), want) || len(err.Error()) > 300 {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	}
	a.Funcs[3].Code = wasm.Call(3) // infinite mutual recursion
	if err := mergeError(t, withNames(a.Encode(), "log", "alloc", "resolve", "even", "odd")); CodeOf(err) != CodeStack || !strings.Contains(err.Error(), "even, odd, even") || !strings.HasSuffix(err.Error(), "...") {
		t.Errorf("got %v", err)
	}
}
