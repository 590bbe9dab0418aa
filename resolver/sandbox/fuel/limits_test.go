package fuel_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
	"dynamo/tests/cputime"
)

// exponentialCalls is a chain of functions that each call the next one twice: 2^40
// calls and not a single loop.
func exponentialCalls() wasm.Module {
	a := singleFunc("", "", nil, wasm.Call(1))
	for i := range 40 {
		a.Funcs = append(a.Funcs, wasm.Func{Code: seq(wasm.Call(i+2), wasm.Call(i+2))})
	}
	return a.WithFuncs(wasm.Func{})
}

// exponentialIndirect is like exponentialCalls, but calls through a table.
func exponentialIndirect() wasm.Module {
	a := singleFunc("", "", nil, wasm.Call(1))
	a.Tables = [][]byte{{0x70, 0, 50}}
	list := [][]byte{}
	for i := range 41 {
		list = append(list, wasm.Uint(uint64(i+1)))
		if i == 40 {
			break
		}
		next := seq(wasm.I32(int64(i+1)), ops(0x11), wasm.Uint(0), ops(0))
		a.Funcs = append(a.Funcs, wasm.Func{Code: seq(next, next)})
	}
	a.Elements = [][]byte{seq(ops(0), wasm.I32(0), ops(0x0b), wasm.Vec(list...))}
	return a.WithFuncs(wasm.Func{Code: repeat(smallNops, ops(0x01))})
}

const smallNops = 10

func loopModule(body ...[]byte) wasm.Module {
	a := singleFunc("", "", nil, wasm.Loop(seq(body...), ops(0x0c, 0)))
	a.Memory = seq([]byte{0}, wasm.Uint(1024))
	a.Tables = [][]byte{{0x70, 0, 100}}
	return a
}

func attacks() map[string]wasm.Module {
	fill := seq(wasm.I32(0), wasm.I32(0), wasm.I32(64<<20), ops(0xfc, 11, 0))
	straightFills := singleFunc("", "", nil, repeat(1000, fill))
	straightFills.Memory = seq([]byte{0}, wasm.Uint(1024))
	calls := singleFunc("", "", nil, wasm.Loop(repeat(60_000, wasm.Call(1)), ops(0x0c, 0))).WithFuncs(wasm.Func{Code: repeat(8, seq(wasm.I32(1), ops(0x1a)))})
	table := loopModule(wasm.I32(0), wasm.I32(16), ops(0x70), seq(ops(0x0e), wasm.Vec(wasm.Uint(0), wasm.Uint(1)), wasm.Uint(0)))
	table.Funcs[0].Code = wasm.Block(wasm.Loop(wasm.Block(wasm.Block(wasm.I32(1), ops(0x0e), wasm.Vec(wasm.Uint(0), wasm.Uint(1)), wasm.Uint(0)), ops(0x0c, 1)), ops(0x0c, 0)))
	return map[string]wasm.Module{
		"endless loop":         loopModule(),
		"exponential calls":    exponentialCalls(),
		"indirect calls":       exponentialIndirect(),
		"endless dispatch":     table,
		"memory.fill in loop":  loopModule(fill),
		"memory.copy in loop":  loopModule(wasm.I32(0), wasm.I32(32<<20), wasm.I32(32<<20), ops(0xfc, 10, 0, 0)),
		"memory.fill in line":  straightFills,
		"memory.grow in loop":  loopModule(wasm.I32(0), ops(0x40, 0, 0x1a)),
		"memory.grow too much": loopModule(wasm.I32(-1), ops(0x40, 0, 0x1a)),
		"table.fill in loop":   loopModule(wasm.I32(0), ops(0xd0, 0x70), wasm.I32(100), ops(0xfc, 17, 0)),
		"table.grow in loop":   loopModule(ops(0xd0, 0x70), wasm.I32(1), ops(0xfc, 15, 0, 0x1a)),
		"table.copy in loop":   loopModule(wasm.I32(0), wasm.I32(1), wasm.I32(99), ops(0xfc, 14, 0, 0)),
		"calls in line":        calls,
		"loop in start":        {Funcs: []wasm.Func{{}, {Code: infiniteLoop}}, Start: 1, Exports: []wasm.Export{wasm.ExportFunc("f", 0)}},
	}
}

// TestAttacksRunOutOfFuel also bounds the CPU time per unit of fuel.
func TestAttacksRunOutOfFuel(t *testing.T) {
	const units = 20_000_000
	m := newTestHost(t, false, "")
	for name, a := range attacks() {
		t.Run(name, func(t *testing.T) {
			res := mustRewrite(t, a.Encode(), fuel.Options{})
			compiled := m.compile(res.Module)
			checkCPU := cputime.Limit(t, units*45*time.Nanosecond)
			r, err := m.instantiate(compiled, units, 0)
			if err == nil {
				_, err = r.call("f")
			}
			checkCPU("the attack")
			if !errors.Is(err, fuel.ErrExhausted) {
				t.Fatalf("got %v, want %v", err, fuel.ErrExhausted)
			}
		})
	}
}

func TestDepthIsBounded(t *testing.T) {
	m := newTestHost(t, false, "")
	// Values that live across the call make the frame large.
	wide := []byte{}
	for i := range 3000 {
		wide = append(wide, seq(wasm.Get(0), wasm.I64(int64(i)), ops(0x7c))...)
	}
	wide = seq(wide, wasm.Get(0), wasm.Call(0), repeat(3000, ops(0x85)))
	many := []byte{}
	for i := range 9000 {
		many = append(many, seq(wasm.Get(0), wasm.I64(int64(i)), ops(0x7c), wasm.Set(i+1))...)
	}
	many = append(many, seq(wasm.Get(0), wasm.Call(0))...)
	for i := range 9000 {
		many = append(many, seq(wasm.Get(i+1), ops(0x85))...)
	}
	vectors := []byte{}
	for i := range 3000 {
		vectors = append(vectors, seq(wasm.Get(0), wasm.I64(int64(i)), ops(0x7c, 0xfd, 0x12))...)
	}
	vectors = seq(vectors, wasm.Get(0), wasm.Call(0), ops(0xfd, 0x12), repeat(3000, ops(0xfd, 0x51)), ops(0xfd, 0x1d, 0))
	for _, c := range []struct {
		name string
		a    wasm.Module
	}{
		{"small", singleFunc("I", "I", nil, seq(wasm.Get(0), wasm.Call(0)))},
		{"mutual", singleFunc("I", "I", nil, seq(wasm.Get(0), wasm.Call(1))).WithFuncs(wasm.Func{Params: "I", Results: "I", Code: seq(wasm.Get(0), wasm.Call(0))})},
		{"wide", singleFunc("I", "I", nil, wide)},
		{"locals", singleFunc("I", "I", seq(wasm.Uint(1), wasm.Uint(9000), ops(0x7e)), many)},
		{"vectors", singleFunc("I", "I", nil, vectors)},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, depth := range []int{0, 1 << 30} {
				res := mustRewrite(t, c.a.Encode(), fuel.Options{Depth: depth})
				r := m.mustInstantiate(m.compile(res.Module), ampleFuel, 0)
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				_, err := r.call("f", 1)
				runtime.ReadMemStats(&after)
				if !errors.Is(err, errTooDeep) || strings.Contains(err.Error(), "overflow") {
					t.Errorf("got %.200v", err)
				}
				t.Logf("depth %d: %d KB allocated", depth, (after.TotalAlloc-before.TotalAlloc)>>10)
				if grown := after.TotalAlloc - before.TotalAlloc; depth == 0 && grown > 100<<20 {
					t.Errorf("the stack took %d MB", grown>>20)
				}
			}
		})
	}
}
