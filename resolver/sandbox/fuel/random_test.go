package fuel_test

import (
	"math/rand/v2"
	"testing"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

// programGen generates random terminating functions, each in two variants. One adds the price of
// every instruction to global 0, as the reference for the fuel count.
type programGen struct {
	*rand.Rand
	plain, counted []byte
	depth          int
	callees        []int // functions that may be called
	budget         int   // instructions still to be written
	loops          int   // locals in use as counters
}

// Locals of a random function: its parameter, which is also its state, and counters.
const (
	localState    = 0
	localCounters = 1
	maxLoops      = 3
)

// emit appends an instruction with the given fuel cost.
func (a *programGen) emit(cost int64, code ...[]byte) {
	if cost > 0 {
		a.counted = append(a.counted, seq(wasm.GlobalGet(0), wasm.I64(cost), ops(0x7c), wasm.GlobalSet(0))...)
	}
	for _, c := range code {
		a.plain, a.counted = append(a.plain, c...), append(a.counted, c...)
	}
	a.budget--
}

// step changes the state: x = x*1664525 + k.
func (a *programGen) step() {
	a.emit(1, wasm.Get(localState))
	a.emit(1, wasm.I32(1664525))
	a.emit(1, ops(0x6c))
	a.emit(1, wasm.I32(int64(a.IntN(1000))))
	a.emit(1, ops(0x6a))
	a.emit(1, wasm.Set(localState))
}

// store makes the state visible in memory.
func (a *programGen) store() {
	a.emit(1, wasm.Get(localState))
	a.emit(1, wasm.I32(0xfff8))
	a.emit(1, ops(0x71))
	a.emit(1, wasm.Get(localState))
	a.emit(1, ops(0x36, 2, 0))
}

// bits pushes a few bits of the state.
func (a *programGen) bits(mask int64) {
	a.emit(1, wasm.Get(localState))
	a.emit(1, wasm.I32(int64(a.IntN(24)+4)))
	a.emit(1, ops(0x76))
	a.emit(1, wasm.I32(mask))
	a.emit(1, ops(0x71))
}

// body emits a few statements. Label 0 must be a block that they can branch out of.
func (a *programGen) body() {
	for range 1 + a.IntN(5) {
		if a.budget < 0 || a.depth > 12 {
			break
		}
		switch a.IntN(13) {
		case 0, 1:
			a.step()
		case 2:
			for range a.IntN(20) {
				a.step()
			}
		case 3:
			a.store()
		case 4:
			a.nested(ops(0x02, 0x40), 0, nil)
		case 5:
			a.bits(1)
			a.nested(ops(0x04, 0x40), 1, nil)
		case 6:
			a.bits(1)
			a.nested(ops(0x04, 0x40), 1, a.body)
		case 7:
			a.loop()
		case 8:
			a.table()
		case 9:
			a.stateMachine()
		case 10: // branch out of the block
			a.bits(3)
			a.emit(1, ops(0x0d, 0))
		case 11:
			a.bits(7)
			a.emit(1, ops(0x45)) // i32.eqz
			a.emit(1, ops(0x04, 0x40))
			a.step()
			a.emit(1, wasm.Get(localState))
			a.emit(1, ops(0x0f))
			a.emit(0, ops(0x0b))
		case 12:
			if len(a.callees) > 0 && a.loops == 0 {
				a.emit(1, wasm.Get(localState))
				a.emit(4, wasm.Call(a.callees[a.IntN(len(a.callees))]))
				a.emit(1, wasm.Set(localState))
			}
		}
	}
}

func (a *programGen) nested(open []byte, cost int64, otherwise func()) {
	a.emit(cost, open)
	a.depth++
	a.block(a.body)
	if otherwise != nil {
		a.emit(0, ops(0x05))
		a.block(otherwise)
	}
	a.depth--
	a.emit(0, ops(0x0b))
}

// block wraps the code that f emits in a block, so that label 0 is not a loop.
func (a *programGen) block(f func()) {
	a.emit(0, ops(0x02, 0x40))
	f()
	a.emit(0, ops(0x0b))
}

// loop runs its body up to four times.
func (a *programGen) loop() {
	if a.loops >= maxLoops {
		return
	}
	counter := localCounters + a.loops
	a.loops++
	a.bits(3)
	a.emit(1, wasm.Set(counter))
	a.emit(0, ops(0x03, 0x40))
	a.depth++
	a.block(a.body)
	a.emit(1, wasm.Get(counter))
	a.emit(1, wasm.I32(-1))
	a.emit(1, ops(0x6a))
	a.emit(1, wasm.Tee(counter))
	a.emit(1, wasm.I32(0))
	a.emit(1, ops(0x4a)) // gt_s
	a.emit(1, ops(0x0d, 0))
	a.depth--
	a.emit(0, ops(0x0b))
	a.loops--
}

// table emits a switch whose cases fall through or break.
func (a *programGen) table() {
	a.emit(0, ops(0x02, 0x40, 0x02, 0x40, 0x02, 0x40, 0x02, 0x40))
	a.bits(3)
	a.emit(2, ops(0x0e), wasm.Vec(wasm.Uint(0), wasm.Uint(2), wasm.Uint(1)), wasm.Uint(0))
	a.emit(0, ops(0x0b))
	a.depth += 4
	for range 3 {
		a.block(a.body)
		if a.IntN(2) == 0 {
			a.bits(1)
			a.emit(1, ops(0x0d, 0))
		}
		a.emit(0, ops(0x0b))
	}
	a.depth -= 4
}

// stateMachine emits a dispatch loop like those of the Go compiler: all jumps go through one
// br_table at the loop head.
func (a *programGen) stateMachine() {
	if a.loops >= maxLoops {
		return
	}
	counter := localCounters + a.loops
	a.loops++
	a.emit(1, wasm.I32(0))
	a.emit(1, wasm.Set(counter))
	a.emit(0, ops(0x02, 0x40, 0x03, 0x40, 0x02, 0x40, 0x02, 0x40, 0x02, 0x40))
	a.emit(1, wasm.Get(counter))
	a.emit(2, ops(0x0e), wasm.Vec(wasm.Uint(0), wasm.Uint(1)), wasm.Uint(2))
	a.emit(0, ops(0x0b))
	a.depth += 5
	for i := range 3 {
		a.block(a.body)
		if i == 2 {
			a.emit(1, ops(0x0c, 1)) // exit the loop
			break
		}
		a.bits(1)
		a.emit(1, ops(0x04, 0x40)) // jump forward through the loop head
		a.emit(1, wasm.I32(int64(i+1)))
		a.emit(1, wasm.Set(counter))
		a.emit(1, ops(0x0c), wasm.Uint(uint64(3-i)))
		a.emit(0, ops(0x0b))
		a.emit(0, ops(0x0b))
	}
	a.depth -= 5
	a.emit(0, ops(0x0b, 0x0b))
	a.loops--
}

// randomProgram returns a module in which functions call only later functions.
func randomProgram(r *rand.Rand) (plain, counted wasm.Module) {
	const functions = 4
	plain, counted = singleFunc("i", "i", nil, nil), singleFunc("i", "i", nil, nil)
	plain.Funcs, counted.Funcs = nil, nil
	for i := range functions {
		a := programGen{Rand: r, budget: 300}
		for j := i + 1; j < functions; j++ {
			a.callees = append(a.callees, j)
		}
		for a.budget > 0 {
			a.block(a.body)
			a.step()
		}
		a.emit(1, wasm.Get(localState))
		locals := seq(wasm.Uint(1), wasm.Uint(maxLoops), ops(0x7f))
		plain.Funcs = append(plain.Funcs, wasm.Func{Params: "i", Results: "i", Locals: locals, Code: a.plain})
		counted.Funcs = append(counted.Funcs, wasm.Func{Params: "i", Results: "i", Locals: locals, Code: a.counted})
	}
	zero := [][]byte{wasm.Global('I', 1, wasm.I64(0))}
	plain.Globals, counted.Globals = zero, zero
	counted.Exports = append(counted.Exports, wasm.Export{Name: "count", Kind: wasm.KindGlobal, Index: 0})
	return plain, counted
}

// The fuel used by random programs must be at least their exact instruction cost, and not much more.
func TestFuelMatchesInstructionCount(t *testing.T) {
	t.Parallel()
	var counts, units uint64
	for seed := range uint64(30) {
		plain, counted := randomProgram(rand.New(rand.NewPCG(seed, 1)))
		m := newTestHost(t, false, "")
		res := mustRewrite(t, plain.Encode(), fuel.Options{})
		before, after := m.compile(counted.Encode()), m.compile(res.Module)
		for arg := range uint64(6) {
			a, b := m.mustInstantiate(before, 0, 0), m.mustInstantiate(after, ampleFuel, 0)
			checkSameResult(t, a, b, "f", arg*0x9e3779b9%(1<<32))
			count := a.ExportedGlobal("count").Get()
			if b.used() < count {
				t.Errorf("seed %d: %d units for %d instructions", seed, b.used(), count)
			}
			counts, units = counts+count, units+b.used()
		}
	}
	t.Logf("%d instructions, %d units: %.3f", counts, units, float64(units)/float64(counts))
	if units > counts*3/2 {
		t.Errorf("%d units for %d instructions", units, counts)
	}
}
