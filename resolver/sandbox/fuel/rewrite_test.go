package fuel_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero/api"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

// allIndexKinds returns a module with every kind of index that the rewriter must shift or preserve.
func allIndexKinds() wasm.Module {
	a := wasm.Module{
		Imports: []wasm.Import{{Module: "dynamo", Name: "log", Params: "ii"}},
		Memory:  onePage,
		Tables:  [][]byte{{0x70, 0, 4}},
		Globals: [][]byte{wasm.Global('i', 1, wasm.I32(7)), wasm.Global('I', 0, wasm.I64(1)), wasm.Global('r', 0, ops(0xd2, 2)), wasm.Global('F', 1, wasm.F64Bits(0))},
		Exports: []wasm.Export{wasm.ExportFunc("f", 1), wasm.ExportMemory(), wasm.ExportFunc("log", 0), {Name: "kept", Kind: wasm.KindGlobal, Index: 0}, {Name: "t", Kind: wasm.KindTable, Index: 0}},
		Start:   3,
		Elements: [][]byte{
			seq(ops(0), wasm.I32(0), ops(0x0b), wasm.Vec(wasm.Uint(1), wasm.Uint(2))),
			seq(ops(5, 0x70), wasm.Vec(ops(0xd2, 2, 0x0b), ops(0xd0, 0x70, 0x0b))),
		},
		HasDataCount: true,
		Data:         [][]byte{seq(ops(0), wasm.I32(8), ops(0x0b), wasm.String("data"))},
		Custom:       seq(wasm.String("dynamo.samples"), []byte("abc")),
	}
	return a.WithFuncs(
		wasm.Func{Params: "i", Results: "ii", Code: seq(wasm.I32(0), wasm.I32(4), wasm.Call(0), wasm.Get(0), wasm.I32(1), ops(0x11, 1, 0), ops(0x0f))},
		wasm.Func{Params: "i", Results: "ii", Code: seq(ops(0xd2, 2, 0x1a), wasm.Get(0), wasm.GlobalGet(0))},
		wasm.Func{Code: seq(wasm.I32(9), wasm.GlobalSet(0))},
	)
}

func TestRewritePreservesIndexes(t *testing.T) {
	m := newTestHost(t, false, "")
	a := allIndexKinds()
	a.Types = nil
	a.Funcs[0].Code = seq(wasm.I32(0), wasm.I32(4), wasm.Call(0), wasm.Get(0), wasm.I32(1), ops(0x11, 2, 0), ops(0x0f))
	res := mustRewrite(t, a.Encode(), fuel.Options{Depth: 77})
	r := m.mustInstantiate(m.compile(res.Module), ampleFuel, 0)
	got, err := r.call("f", 5)
	if err != nil || got[0] != 5 || got[1] != 9 {
		t.Fatalf("got %v, %v", got, err)
	}
	info := res.Info
	if len(info.Imports) != 1 || info.Imports[0].Name != "log" || info.Imports[0].Type.String() != "(i32, i32) -> ()" {
		t.Errorf("imports %v", info.Imports)
	}
	if len(info.Exports) != 5 || info.Exports[0].Type.String() != "(i32) -> (i32, i32)" || info.Exports[3].Value != fuel.I32 {
		t.Errorf("exports %v", info.Exports)
	}
	if len(info.Globals) != 2 || info.Globals[1] != (fuel.Global{Name: "dynamo.global.3", Index: 3, Type: fuel.F64}) {
		t.Errorf("globals %v", info.Globals)
	}
	if len(info.Customs) != 1 || string(a.Encode()[info.Customs[0].Start:info.Customs[0].End]) != "abc" {
		t.Errorf("custom sections %v", info.Customs)
	}
	if !info.Start || !info.Restorable || info.Memory != (fuel.Memory{Present: true, Least: 1, Most: 1024}) {
		t.Errorf("info %+v", info)
	}
	if d := r.ExportedGlobal(fuel.GlobalDepth).(api.MutableGlobal).Get(); d != 77 {
		t.Errorf("depth after the call = %d, want 77", d)
	}
}

// TestGolden pins the rewriter's output. Cached machine code and recorded fuel depend on it.
func TestGolden(t *testing.T) {
	// (func (export "f") (param i32) (loop (br_if 0 (local.get 0)))) (memory 1)
	a := singleFunc("i", "", nil, wasm.Loop(wasm.Get(0), ops(0x0d, 0)))
	want := wasm.Header +
		"\x01\x08\x02\x60\x01\x7f\x00\x60\x00\x00" + // types: f's and the host's
		"\x02\x15\x01\x0bdynamo_host\x05yield\x00\x01" +
		"\x03\x02\x01\x00" +
		"\x05\x05\x01\x01\x01\x80\x08" + // memory with a maximum
		"\x06\x0c\x02\x7e\x01\x42\x00\x0b\x7f\x01\x41\xe8\x07\x0b" + // fuel and depth
		"\x07\x2b\x04\x01f\x00\x01\x06memory\x02\x00\x0bdynamo.fuel\x03\x00\x0cdynamo.depth\x03\x01" +
		"\x0a\x3f\x01\x3d\x01\x01\x7e" + // one extra local
		"\x02\x40" + // block that holds the body
		"\x23\x00\x21\x01" + // copy the fuel to the local
		"\x03\x40\x20\x01\x42\x00\x53\x04\x40\x10\x00\x23\x00\x21\x01\x0b" + // the outer loop yields if the fuel is negative
		"\x03\x40\x20\x01\x42\x00\x53\x0d\x01" + // the inner loop branches to it in that case
		"\x20\x01\x42\x02\x7d\x22\x01\x24\x00" + // charge 2 units
		"\x20\x00\x0d\x00\x0b\x0b\x0b" +
		"\x23\x00\x42\x00\x53\x04\x40\x10\x00\x0b\x0b"
	res := mustRewrite(t, a.Encode(), fuel.Options{})
	if got := string(res.Module); got != want {
		t.Errorf("got\n%s\nwant\n%s", hex.Dump([]byte(got)), hex.Dump([]byte(want)))
	}
}

func TestRewriteErrors(t *testing.T) {
	nested := bytes.Repeat(ops(0x02, 0x40), 5000)
	for name, c := range map[string]struct {
		module []byte
		code   fuel.Code
		text   string
	}{
		"empty":            {nil, fuel.CodeMalformed, "binary module"},
		"many locals":      {singleFunc("", "", seq(wasm.Uint(1), wasm.Uint(1<<32-1), ops(0x7f)), nil).Encode(), fuel.CodeTooComplex, "locals"},
		"nesting":          {singleFunc("", "", nil, seq(nested, bytes.Repeat(ops(0x0b), 5000))).Encode(), fuel.CodeTooComplex, "nested deeper"},
		"many blocks":      {singleFunc("", "", nil, bytes.Repeat(seq(wasm.I32(0), ops(0x04, 0x40, 0x0b)), 60_000)).Encode(), fuel.CodeTooComplex, "too many blocks"},
		"many NaNs":        {manyNaNs().Encode(), fuel.CodeTooComplex, "canonical NaNs"},
		"large memory":     {wasm.Module{Memory: seq(ops(0), wasm.Uint(2000))}.Encode(), fuel.CodeMemory, "2000 pages"},
		"two memories":     {seq([]byte(wasm.Header), wasm.Section(5, wasm.Vec(onePage, onePage))), fuel.CodeUnsupported, "several memories"},
		"threads":          {wasm.Module{Memory: ops(3, 1, 1)}.Encode(), fuel.CodeUnsupported, "shared"},
		"tail call":        {singleFunc("", "", nil, ops(0x12, 0)).Encode(), fuel.CodeUnsupported, "0x12"},
		"atomic":           {singleFunc("", "", nil, ops(0xfe, 3, 0)).Encode(), fuel.CodeUnsupported, "0xfe"},
		"unknown function": {singleFunc("", "", nil, wasm.Call(1)).Encode(), fuel.CodeMalformed, "unknown function 1"},
		"unknown global":   {singleFunc("", "", nil, seq(wasm.GlobalGet(0), ops(0x1a))).Encode(), fuel.CodeMalformed, "unknown global 0"},
		"unknown local":    {singleFunc("i", "", nil, seq(wasm.Get(1), ops(0x1a))).Encode(), fuel.CodeMalformed, "unknown local 1"},
		"unknown label":    {singleFunc("", "", nil, ops(0x0c, 1)).Encode(), fuel.CodeMalformed, "unknown label 1"},
		"unknown type":     {singleFunc("", "", nil, ops(0x02, 5, 0x0b)).Encode(), fuel.CodeMalformed, "type of block"},
		"reserved export":  {wasm.Module{Memory: onePage, Exports: []wasm.Export{{Name: "dynamo.fuel", Kind: wasm.KindMemory, Index: 0}}}.Encode(), fuel.CodeReserved, "dynamo.fuel"},
		"reserved import":  {wasm.Module{Imports: []wasm.Import{{Module: "dynamo_host", Name: "yield"}}}.Encode(), fuel.CodeReserved, "reserved for the host"},
		"dangling export":  {wasm.Module{Exports: []wasm.Export{wasm.ExportFunc("f", 0)}}.Encode(), fuel.CodeMalformed, "unknown function"},
		"imported memory":  {seq([]byte(wasm.Header), wasm.Section(2, wasm.Vec(seq(wasm.String("a"), wasm.String("b"), ops(2, 0, 1))))), fuel.CodeUnsupported, "only functions"},
		"no end":           {singleFunc("", "", nil, ops(0x02, 0x40)).Encode(), fuel.CodeMalformed, "unexpected end"},
		"code after end":   {singleFunc("", "", nil, ops(0x0b, 0x01)).Encode(), fuel.CodeMalformed, "after the end"},
		// A compiler reads the first as i16x8.shl and 17 instructions, the second as a nop and another.
		"long opcode":   {singleFunc("", "", nil, seq(ops(0xfd, 0x8c, 0), make([]byte, 16))).Encode(), fuel.CodeUnsupported, "unusual encoding"},
		"longer opcode": {singleFunc("", "", nil, ops(0xfd, 0xe4, 0x81, 0)).Encode(), fuel.CodeUnsupported, "unusual encoding"},
		"long number":   {singleFunc("", "", nil, ops(0x41, 0xff, 0xff, 0xff, 0xff, 0x4f, 0x1a)).Encode(), fuel.CodeMalformed, "32 bits"},
	} {
		_, err := fuel.Rewrite(c.module, fuel.Options{})
		var e *fuel.Error
		if !errors.As(err, &e) || e.Code != c.code || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: got %v, want %s ... %s", name, err, c.code, c.text)
		}
	}
	_, err := fuel.Rewrite(make([]byte, 100), fuel.Options{ModuleBytes: 99})
	if e, ok := errors.AsType[*fuel.Error](err); !ok || e.Code != fuel.CodeTooLarge {
		t.Errorf("got %v", err)
	}
}

// manyNaNs returns a module that NaN canonicalization would make ten times larger.
func manyNaNs() wasm.Module {
	a := singleFunc("", "", nil, nil)
	for range 6 {
		a.Funcs = append(a.Funcs, wasm.Func{Code: seq(wasm.F64Bits(0), bytes.Repeat(ops(0x9f, 0x9a), 150_000), ops(0x1a))})
	}
	return a
}

func TestRestorable(t *testing.T) {
	for name, c := range map[string]struct {
		code []byte
		want bool
	}{
		"nothing":     {nil, true},
		"memory.init": {seq(wasm.I32(0), wasm.I32(0), wasm.I32(0), ops(0xfc, 8, 0, 0)), true},
		"data.drop":   {ops(0xfc, 9, 0), false},
		"table.set":   {seq(wasm.I32(0), ops(0xd0, 0x70, 0x26, 0)), false},
		"table.grow":  {seq(ops(0xd0, 0x70), wasm.I32(0), ops(0xfc, 15, 0, 0x1a)), false},
		"table.size":  {ops(0xfc, 16, 0, 0x1a), true},
		"table.fill":  {seq(wasm.I32(0), ops(0xd0, 0x70), wasm.I32(0), ops(0xfc, 17, 0)), false},
		"elem.drop":   {ops(0xfc, 13, 0), false},
		"table.init":  {seq(wasm.I32(0), wasm.I32(0), wasm.I32(0), ops(0xfc, 12, 0, 0)), false},
	} {
		a := singleFunc("", "", nil, c.code)
		a.Tables, a.Elements = [][]byte{{0x70, 0, 1}}, [][]byte{seq(ops(1, 0), wasm.Vec())}
		a.HasDataCount, a.Data = true, [][]byte{seq(ops(1), wasm.String(""))}
		res := mustRewrite(t, a.Encode(), fuel.Options{})
		if res.Info.Restorable != c.want {
			t.Errorf("%s: Restorable = %v, want %v", name, res.Info.Restorable, c.want)
		}
	}
	a := singleFunc("", "", nil, nil)
	a.Globals = [][]byte{wasm.Global('r', 1, ops(0xd0, 0x70))}
	if mustRewrite(t, a.Encode(), fuel.Options{}).Info.Restorable {
		t.Error("module with a mutable reference global is restorable")
	}
}

func TestMeter(t *testing.T) {
	if m := fuel.NewMeter(20, 30); m.First() != 20 || m.First() != 0 || m.Used(20) != 0 || m.Used(-3) != 20 {
		t.Error("the first grant is not capped at the budget")
	}
	if m := fuel.NewMeter(100, 30); m.First() != 60 || m.First() != 40 {
		t.Error("the first grant is not two slices")
	}
	early := fuel.NewMeter(100, 30)
	if left, err := early.Charge(early.First(), 35); err != nil || left != 25 || early.Used(left) != 35 {
		t.Errorf("Charge after First = %d, %v; want 25", left, err)
	}
	m := fuel.NewMeter(100, 30)
	left, err := m.Yield(-5)
	if err != nil || left != 25 || m.Used(left) != 5 {
		t.Errorf("Yield(-5) = %d, %v with %d used; want 25 with 5 used", left, err, m.Used(left))
	}
	if left, err = m.Charge(left, 90); err != nil || m.Used(left) != 95 {
		t.Errorf("Charge(90) = %d, %v with %d used; want 95 used", left, err, m.Used(left))
	}
	if left, err = m.Charge(left, 6); !errors.Is(err, fuel.ErrExhausted) || m.Used(left) != 100 {
		t.Errorf("Charge(6) = %d, %v with %d used; want ErrExhausted with 100 used", left, err, m.Used(left))
	}
}

// FuzzRewrite checks that Rewrite never panics, uses linear memory, and preserves validity.
func FuzzRewrite(f *testing.F) {
	for _, a := range attacks() {
		if b := a.Encode(); len(b) < 10_000 {
			f.Add(b)
		}
	}
	for seed := range uint64(4) {
		plain, _ := randomProgram(rand.New(rand.NewPCG(seed, 2)))
		f.Add(plain.Encode())
	}
	f.Add(allIndexKinds().Encode())
	f.Add(readTestdata(f, "clang.wasm"))
	f.Add(assemblyScriptModule(f))
	f.Add(singleFunc("I", "ii", seq(wasm.Uint(1), wasm.Uint(2), ops(0x7c)), seq(wasm.F64Bits(1), ops(0x9f), wasm.Set(1), wasm.I32(1), wasm.I32(2), ops(0x0f))).Encode())
	f.Add(singleFunc("", "i", nil, seq(wasm.I32(1), ops(0x03, 0), ops(0x0b))).Encode())
	f.Fuzz(func(t *testing.T, module []byte) {
		o := fuel.Options{ModuleBytes: 64 << 10, MemoryPages: 16}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		res, err := fuel.Rewrite(module, o)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20+uint64(len(module))*2000 {
			t.Errorf("allocated %d bytes for a module of %d bytes", used, len(module))
		}
		if err != nil {
			if e, ok := errors.AsType[*fuel.Error](err); !ok || e.Offset > len(module) {
				t.Errorf("got %v", err)
			}
			return
		}
		again, err := fuel.Rewrite(module, o)
		if err != nil || !bytes.Equal(again.Module, res.Module) {
			t.Error("Rewrite is not deterministic")
		}
		if len(module) > 4<<10 || res.Info.CompileNs > 50e6 {
			return
		}
		m := newTestHost(t, false, "")
		_, want := m.tryCompile(module)
		_, got := m.tryCompile(res.Module)
		if (want == nil) != (got == nil) {
			t.Errorf("before: %v\nafter: %v\n%x", want, got, res.Module)
		}
	})
}
