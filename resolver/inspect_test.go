package resolver

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
	"dynamo/resolver/sandbox/hostile"
	"dynamo/tests/cputime"
)

// localsBomb returns a module of at most 33 bytes with 2^32-1 locals. Compiling it would crash the
// process.
func localsBomb() []byte {
	locals := wasm.Vec(append(wasm.Uint(1<<32-1), 0x7f))
	return wasm.Module{Funcs: []wasm.Func{{Locals: locals}}}.Encode()
}

// withBody returns a valid resolver module with an extra function that contains code.
func withBody(code []byte) wasm.Module { return resolverModule(nil, trapOp, wasm.Func{Code: code}) }

func withLocals(n uint64, code []byte) wasm.Module {
	a := withBody(code)
	a.Funcs[2].Locals = slices.Concat([]byte{1}, wasm.Uint(n), []byte{0x7f})
	a.Funcs = append(a.Funcs, wasm.Func{Params: "i"}) // called by liveLocalsCode
	return a
}

func repeat(b []byte, n int) []byte { return bytes.Repeat(b, n) }

func TestCheckRejects(t *testing.T) {
	good := resolverModule(frame.AppendResponse(nil, Response{}), nil)
	change := func(f func(*wasm.Module)) []byte {
		a := resolverModule(frame.AppendResponse(nil, Response{}), nil)
		f(&a)
		return a.Encode()
	}
	imports := func(module, name, params, results string) []byte {
		return change(func(a *wasm.Module) {
			*a = a.WithImports(wasm.Import{Module: module, Name: name, Params: params, Results: results})
		})
	}
	nested := slices.Concat(repeat(ops(wasm.OpBlock, 0x40), 100_000), repeat(ops(wasm.OpEnd), 100_000))
	tables := repeat(slices.Concat(wasm.I32(0), ops(wasm.OpIf, 0x40), wasm.I32(0), ops(wasm.OpBrTable, 0, 0, wasm.OpEnd)), 30_000)
	for _, c := range []struct {
		name   string
		module []byte
		want   Code
	}{
		{"empty", nil, CodeMalformed},
		{"garbage", []byte("garbage, not WebAssembly"), CodeMalformed},
		{"header only", good.Encode()[:8], CodeMissingExport},
		{"truncated", good.Encode()[:60], CodeMalformed},
		{"component", []byte("\x00asm\x0d\x00\x01\x00"), CodeMalformed},
		{"33 bytes with 2^32-1 locals", localsBomb(), CodeTooComplex},
		{"300 KB of nested blocks", withBody(nested).Encode(), CodeTooComplex},
		{"300 KB of if and br_table", withBody(tables).Encode(), CodeTooComplex},
		{"300 KB of if", withBody(repeat(slices.Concat(wasm.I32(0), ops(wasm.OpIf, 0x40, wasm.OpEnd)), 60_000)).Encode(), CodeTooComplex},
		{"bulk instructions", withBody(repeat(slices.Concat(wasm.I32(0), wasm.I32(0), wasm.I32(0), ops(0xfc, 11, 0)), 20_000)).Encode(), CodeTooComplex},
		{"5000 locals live across calls", withLocals(5000, liveLocalsCode(5000, 1)).Encode(), CodeTooComplex},
		{"1000 locals live across loops", withLocals(1000, liveLocalsCode(1000, 1000)).Encode(), CodeTooComplex},
		{"no exports", change(func(a *wasm.Module) { a.Exports = nil }), CodeMissingExport},
		{"no memory", change(func(a *wasm.Module) { a.Exports[0].Name = "mem" }), CodeMissingExport},
		{"memory is a function", change(func(a *wasm.Module) { a.Exports[0].Kind = 0 }), CodeMissingExport},
		{"no alloc", change(func(a *wasm.Module) { a.Exports = a.Exports[:1] }), CodeMissingExport},
		{"alloc with the wrong signature", change(func(a *wasm.Module) { a.Funcs[0].Results = "I" }), CodeMissingExport},
		{"export of an unknown function", change(func(a *wasm.Module) { a.Exports[1].Index = 99 }), CodeMalformed},
		{"duplicate export", change(func(a *wasm.Module) { a.Exports = append(a.Exports, a.Exports[0]) }), CodeMalformed},
		{"unknown module", imports("env", "log", "ii", ""), CodeUnknownImport},
		{"unknown function", imports("dynamo", "exec", "ii", ""), CodeUnknownImport},
		{"import with the wrong signature", imports("dynamo", "log", "i", ""), CodeUnknownImport},
		{"two memories", change(func(a *wasm.Module) { a.Memory = []byte{0, 1, 0, 1} }), CodeMalformed},
		{"shared memory", change(func(a *wasm.Module) { a.Memory = []byte{3, 1, 1} }), CodeUnsupported},
		{"64-bit memory", change(func(a *wasm.Module) { a.Memory = []byte{4, 1} }), CodeUnsupported},
		{"large memory", change(func(a *wasm.Module) { a.Memory = slices.Concat([]byte{0}, wasm.Uint(65536)) }), CodeMemory},
		{"large table", change(func(a *wasm.Module) { a.Tables = [][]byte{slices.Concat([]byte{0x70, 0}, wasm.Uint(1<<31))} }), CodeTooComplex},
		{"atomics", withBody(ops(0xfe, 0, 0, 0)).Encode(), CodeUnsupported},
		// The engine reads only one byte after 0xFD, so a longer encoding could hide instructions.
		{"vector opcode of two bytes", withBody(ops(wasm.OpPrefixFD, 0x8c, 0, 0x0b)).Encode(), CodeUnsupported},
		{"tail call", withBody(ops(0x12, 0)).Encode(), CodeUnsupported},
		{"start with parameters", change(func(a *wasm.Module) { a.Start = 1 }), CodeMalformed},
		{"too large", make([]byte, 17<<20), CodeTooLarge},
		{"duplicate section", append(good.Encode(), wasm.Section(1, wasm.Vec())...), CodeMalformed},
		{"long name", change(func(a *wasm.Module) { a.Exports[0].Name = strings.Repeat("m", 300) }), CodeTooComplex},
	} {
		checkCPU := cputime.Limit(t, 2*time.Second)
		if _, err := Check(c.module, DefaultLimits()); CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
		checkCPU(c.name)
	}
	if n := len(localsBomb()); n > 33 {
		t.Errorf("localsBomb has %d bytes, want at most 33", n)
	}
}

func TestCheckAccepts(t *testing.T) {
	a := resolverModule(nil, trapOp, wasm.Func{}, wasm.Func{Params: "ii", Results: "i", Code: wasm.I32(0)})
	a.Exports = append(a.Exports, wasm.ExportFunc("_initialize", 2), wasm.ExportFunc("dynamo_wants_deleted", 2), wasm.ExportFunc("dynamo_configure_v1", 3))
	module := append(a.Encode(), wasm.Section(0, wasm.String("anything"))...)
	info, err := Check(module, DefaultLimits())
	assert.OK(t, err)
	if info.ABI != ABIFunction || !info.WantsDeleted || info.Size != len(module) || len(info.Exports) != 6 {
		t.Errorf("info %+v", info)
	}
	b := resolverModule(nil, trapOp, wasm.Func{})
	b.Exports = []wasm.Export{wasm.ExportMemory(), wasm.ExportFunc("_start", 2)}
	if info, err = Check(b.Encode(), DefaultLimits()); err != nil || info.ABI != ABICommand {
		t.Errorf("command form: %+v, %v", info, err)
	}
}

// TestWorstCaseCompileTime compiles the worst functions that Check accepts.
func TestWorstCaseCompileTime(t *testing.T) {
	divisor := 1
	if raceEnabled || testing.Short() {
		divisor = 8
	}
	const liveLocals = 500
	worst := map[string][]byte{
		"blocks": slices.Concat(repeat(ops(wasm.OpBlock, 0x40), 3900/divisor), repeat(ops(wasm.OpEnd), 3900/divisor)),
		"loops":  slices.Concat(repeat(ops(wasm.OpLoop, 0x40), 3900/divisor), repeat(ops(wasm.OpEnd), 3900/divisor)),
		"ifs":    repeat(slices.Concat(wasm.I32(0), ops(wasm.OpIf, 0x40, wasm.OpEnd)), 10_000/divisor),
		"br_if":  slices.Concat(ops(wasm.OpBlock, 0x40), repeat(slices.Concat(wasm.I32(0), ops(wasm.OpBrIf, 0)), 10_000/divisor), ops(wasm.OpEnd)),
		"tables": repeat(slices.Concat(ops(wasm.OpBlock, 0x40), wasm.I32(0), ops(wasm.OpBrTable, 2, 0, 0, 0, wasm.OpEnd)), 7000/divisor),
		"bulk":   repeat(slices.Concat(wasm.I32(0), wasm.I32(0), wasm.I32(0), ops(0xfc, 11, 0)), 2300/divisor),
		"alive":  liveLocalsCode(liveLocals, 300/divisor),
	}
	for name, code := range worst {
		t.Run(name, func(t *testing.T) {
			a := withBody(code)
			if name == "alive" {
				a = withLocals(liveLocals, code)
			}
			r := newRuntime(t, testLimits())
			limit := 8 * time.Second
			if name == "loops" {
				limit = 30 * time.Second // by far the slowest shape; this is the default of Trial.CPU
			}
			checkCPU := cputime.Limit(t, limit)
			mustCompile(t, r, a.Encode())
			checkCPU("compilation")
		})
	}
}

// liveLocalsCode returns code that keeps locals live across loops that each contain a call.
func liveLocalsCode(locals, loops int) []byte {
	var code []byte
	for i := range locals {
		code = slices.Concat(code, wasm.I32(0), ops(0x28, 2, 0, 0x21), wasm.Uint(uint64(i)))
	}
	code = append(code, repeat(slices.Concat(ops(wasm.OpLoop, 0x40), wasm.I32(0), wasm.Call(3), wasm.I32(0), ops(wasm.OpBrIf, 0, wasm.OpEnd)), loops)...)
	for i := range locals {
		code = slices.Concat(code, ops(0x20), wasm.Uint(uint64(i)), wasm.Call(3))
	}
	return code
}

func TestCompilerRejectsTypeErrors(t *testing.T) {
	r := newRuntime(t, testLimits())
	if _, err := r.Load(t.Context(), withBody(ops(0x6a)).Encode(), nil); CodeOf(err) != CodeCompile {
		t.Errorf("got %v, want %v", err, CodeCompile)
	}
}

// If the rewriter and the engine disagreed on an instruction's length, code could be inserted in
// the middle of it.
func TestInstructionLengthsMatchEngine(t *testing.T) {
	r := newRuntime(t, testLimits())
	for _, c := range [][]byte{
		wasm.I64(-1 << 63), wasm.I32(-1 << 31), ops(wasm.OpF32Const, 1, 2, 3, 4), ops(wasm.OpF64Const, 1, 2, 3, 4, 5, 6, 7, 8),
		ops(wasm.OpRefNull, 0x6f), ops(wasm.OpRefFunc, 0), ops(0x3f, 0), slices.Concat(wasm.I32(0), ops(0x28, 2, 0x80, 1)),
		slices.Concat(wasm.I32(1), wasm.I32(1), wasm.I32(0), ops(0x1c, 1, 0x7f)), slices.Concat(wasm.I32(0), ops(0x2d, 0, 7)),
		slices.Concat(ops(wasm.OpPrefixFD, 12), repeat(ops(wasm.OpEnd), 16)),
		slices.Concat(wasm.I32(0), ops(wasm.OpPrefixFD, 0, 4, 0)), slices.Concat(wasm.I32(0), ops(wasm.OpPrefixFD, 92, 2, 0)),
		slices.Concat(wasm.I32(0), ops(wasm.OpPrefixFD, 15, wasm.OpPrefixFD, 21, 11)),
		slices.Concat(wasm.I32(0), wasm.I32(0), ops(wasm.OpPrefixFD, 15, wasm.OpPrefixFD, 84, 0, 0, 11)),
		slices.Concat(ops(wasm.OpF32Const, 0, 0, 0, 0), ops(wasm.OpPrefixFC, 0)), ops(wasm.OpPrefixFC, 16, 0),
		slices.Concat(wasm.I32(0), ops(wasm.OpCallIndirect, 2, 0), wasm.I32(0)),
	} {
		// Drop the value and append a bulk instruction. The module compiles only if the rewriter
		// instruments that instruction at the right offset.
		code := slices.Concat(c, ops(0x1a), wasm.I32(0), wasm.I32(0), wasm.I32(0), ops(0xfc, 11, 0))
		a := withBody(code)
		a.Tables = [][]byte{{0x70, 0, 1}}
		a.Elements = [][]byte{slices.Concat([]byte{0}, wasm.I32(0), []byte{wasm.OpEnd}, wasm.Vec(wasm.Uint(0)))}
		m, err := r.Load(t.Context(), a.Encode(), nil)
		if err != nil {
			t.Errorf("% x: %v", c, err)
			continue
		}
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestInfiniteRecursionHitsDepthLimit(t *testing.T) {
	l := testLimits()
	r := newRuntime(t, l)
	m := mustCompile(t, r, resolverModule(nil, slices.Concat(wasm.Call(2), wasm.I64(0)), wasm.Func{Code: wasm.Call(2)}).Encode())
	begin := time.Now()
	if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeStack {
		t.Errorf("got %v after %v", err, time.Since(begin))
	}
	t.Logf("took %v", time.Since(begin))
}

func FuzzCheck(f *testing.F) {
	f.Add([]byte("\x00asm\x01\x00\x00\x00"))
	f.Add(localsBomb())
	for _, a := range slices.Concat(hostile.Times(), hostile.Stacks(), hostile.States()) {
		if len(a.Module) < 1000 {
			f.Add(a.Module)
		}
	}
	l := testLimits()
	l.Timeout = 5 * time.Millisecond
	f.Fuzz(func(t *testing.T, module []byte) {
		p, err := inspect(module, l)
		if err != nil {
			if CodeOf(err) == "" {
				t.Fatalf("error without a code: %v", err)
			}
			return
		}
		// The rewriter adds reserved names, so a module cannot be rewritten twice.
		if _, err := inspect(p.code, l); CodeOf(err) != CodeReserved && CodeOf(err) != CodeTooComplex && CodeOf(err) != CodeTooLarge {
			t.Fatalf("inspect(rewritten module) = %v, want it rejected", err)
		}
		r := newRuntime(t, l)
		if m, err := r.Load(context.Background(), module, nil); err == nil {
			_, _, _ = m.Merge(context.Background(), twoSiblings(), 100)
		} else if CodeOf(err) == CodeInternal {
			t.Fatal(err)
		}
	})
}
