package fuel_test

import (
	"strings"
	"testing"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

// The error must name the compiler flag that disables the feature.
func TestUnsupportedFeatureErrors(t *testing.T) {
	code := func(b ...byte) []byte { return singleFunc("", "", nil, b).Encode() }
	for name, c := range map[string]struct {
		module []byte
		words  string
	}{
		"tags":               {seq([]byte(wasm.Header), wasm.Section(13, wasm.Vec(ops(0, 0)))), "exceptions|-fno-exceptions"},
		"try":                {code(0x06, 0x40, 0x0b), "exceptions|-fno-exceptions"},
		"try_table":          {code(0x1f, 0x40, 0, 0x0b), "exceptions|-fno-exceptions"},
		"atomics":            {code(0xfe, 3, 0), "threads and atomics|-pthread"},
		"shared memory":      {wasm.Module{Memory: ops(3, 1, 1)}.Encode(), "threads|-pthread"},
		"memory64":           {wasm.Module{Memory: ops(4, 1)}.Encode(), "memory64|wasm32"},
		"two memories":       {seq([]byte(wasm.Header), wasm.Section(5, wasm.Vec(onePage, onePage))), "multi-memory"},
		"tail call":          {code(0x12, 0), "tail calls|-mno-tail-call"},
		"indirect tail call": {code(0x13, 0, 0), "tail calls|-mno-tail-call"},
		"struct type":        {seq([]byte(wasm.Header), wasm.Section(1, wasm.Vec(ops(0x5f, 0)))), "garbage collection|linear memory"},
		"recursive types":    {seq([]byte(wasm.Header), wasm.Section(1, wasm.Vec(ops(0x4e, 0)))), "garbage collection"},
		"struct.new":         {code(0xfb, 0, 0), "garbage collection"},
		"relaxed SIMD":       {code(0xfd, 0x85, 2), "relaxed SIMD|-mno-relaxed-simd"},
		"wide arithmetic":    {code(0xfc, 19), "wide arithmetic"},
		"extended constant":  {wasm.Module{Globals: [][]byte{wasm.Global('i', 0, seq(wasm.I32(1), wasm.I32(2), ops(0x6a)))}}.Encode(), "-mno-extended-const"},
		"imported memory":    {seq([]byte(wasm.Header), wasm.Section(2, wasm.Vec(seq(wasm.String("env"), wasm.String("memory"), ops(2, 0, 1))))), "--import-memory"},
		"imported table":     {seq([]byte(wasm.Header), wasm.Section(2, wasm.Vec(seq(wasm.String("env"), wasm.String("table"), ops(1, 0x70, 0, 1))))), "-fPIC"},
	} {
		_, err := fuel.Rewrite(c.module, fuel.Options{})
		for word := range strings.SplitSeq(c.words, "|") {
			if err == nil || !strings.HasPrefix(err.Error(), "unsupported: ") || !strings.Contains(err.Error(), word) {
				t.Errorf("%s: got %v, want %q", name, err, word)
			}
		}
	}
}

func TestOtherFileFormatErrors(t *testing.T) {
	for file, word := range map[string]string{"\x00asm\x0d\x00\x01\x00": "component model", "\n(module)": "wat2wasm", ";; text": "wat2wasm", "\x7fELF": "not a WebAssembly binary module"} {
		if _, err := fuel.Rewrite([]byte(file), fuel.Options{}); err == nil || !strings.HasPrefix(err.Error(), "malformed: ") || !strings.Contains(err.Error(), word) {
			t.Errorf("%q: got %v, want %q", file, err, word)
		}
	}
}

// The name is found even though the name section follows the code.
func TestTooComplexNamesTheFunction(t *testing.T) {
	blocks := repeat(60_000, seq(wasm.I32(0), ops(0x04, 0x40, 0x0b)))
	module := singleFunc("", "", nil, nil).WithFuncs(wasm.Func{Code: blocks}).Encode()
	names := seq(wasm.String("name"), wasm.Section(1, wasm.Vec(seq(wasm.Uint(0), wasm.String("main")), seq(wasm.Uint(1), wasm.String("parse")))))
	_, err := fuel.Rewrite(append(module, wasm.Section(0, names)...), fuel.Options{})
	for _, want := range []string{"too_complex: ", "build with optimisation", `function 1 "parse"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if _, err := fuel.Rewrite(module, fuel.Options{}); err == nil || !strings.Contains(err.Error(), "function 1,") {
		t.Errorf("without names: %v", err)
	}
}

// branchyFunctions returns a module of n functions, each with the given number of ifs. With 7,000, the
// estimated time to compile a function is about a second.
func branchyFunctions(n, ifs int) []byte {
	a := singleFunc("", "", nil, nil)
	for range n {
		a = a.WithFuncs(wasm.Func{Code: repeat(ifs, seq(wasm.I32(0), ops(0x04, 0x40, 0x0b)))})
	}
	return a.Encode()
}

func TestAdviceFitsLanguageAndCause(t *testing.T) {
	byGo := wasm.Section(0, seq(wasm.String("producers"), wasm.String("processed-by"), wasm.String("Go cmd/compile")))
	names := wasm.Section(0, seq(wasm.String("name"), wasm.Section(1, wasm.Vec(seq(wasm.Uint(1), wasm.String("html.init"))))))
	oneFunction, wholeModule := branchyFunctions(1, 60_000), branchyFunctions(100, 7000)
	for _, c := range []struct {
		module []byte
		want   string
	}{
		{oneFunction, "(-O2, opt-level=2), or divide the function (code section, function 1, byte"},
		{wholeModule, "(-O2, opt-level=2), or link fewer libraries (code section, byte"},
		{seq(oneFunction, byGo), "across them: divide the function, or do without the package that has it; build without -ldflags=-s"},
		{seq(oneFunction, byGo, names), `the package that has it (code section, function 1 "html.init"`},
		{seq(wholeModule, byGo), "too many blocks: import fewer or smaller packages (code section, byte"},
	} {
		if _, err := fuel.Rewrite(c.module, fuel.Options{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

// A module is marked as large if it exceeds any of the limits that release 0.7 had for a whole module.
func TestLargeModules(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	repeated := func(functions, bytes int, code []byte) []byte {
		a := singleFunc("", "", nil, nil)
		for range functions {
			a = a.WithFuncs(wasm.Func{Params: "F", Code: repeat(bytes/len(code), code)})
		}
		return a.Encode()
	}
	nop, squareRoot := ops(0x01), seq(wasm.Get(0), ops(0x9f), wasm.Set(0))
	for name, module := range map[string][]byte{
		"few blocks":                  branchyFunctions(5, 7000),
		"many blocks":                 branchyFunctions(10, 7000),
		"7 MiB of code":               repeated(7, 1<<20, nop),
		"9 MiB of code":               repeated(9, 1<<20, nop),
		"code that grows by its NaNs": repeated(3, 1<<20, squareRoot),
	} {
		t.Run(name, func(t *testing.T) { mustRewrite(t, module, fuel.Options{}) })
	}
}
