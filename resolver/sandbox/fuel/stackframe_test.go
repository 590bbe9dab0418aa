package fuel_test

import (
	"encoding/binary"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

// spillGen generates functions with enough live locals to force register spills.
type spillGen struct {
	*rand.Rand
	locals int
	calls  bool
	code   []byte
	budget int
}

// spillGlobals is the number of globals in use. The compiler reloads them after each call.
const spillGlobals = 6

func (c *spillGen) emit(code ...[]byte) {
	c.code = append(c.code, seq(code...)...)
	c.budget--
}

// value leaves an i64 on the stack.
func (c *spillGen) value(depth int) {
	if depth == 0 || c.budget < 0 {
		c.emit(wasm.Get(c.IntN(c.locals)))
		return
	}
	switch op := c.IntN(12); op {
	case 0:
		c.value(depth - 1)
		c.emit(ops(0xa7, 0x29, 3, 0)) // i32.wrap_i64, i64.load
	case 1:
		c.value(depth - 1)
		c.value(depth - 1)
		c.value(depth - 1)
		c.emit(ops(0x50, 0x1b)) // i64.eqz, select
	case 2:
		c.value(depth - 1)
		if c.calls {
			c.emit(wasm.Call(0))
		}
	case 3:
		c.value(depth - 1)
		c.emit(wasm.Tee(c.IntN(c.locals)))
	case 4:
		c.emit(wasm.GlobalGet(c.IntN(spillGlobals)))
	default:
		c.value(depth - 1)
		c.value(c.IntN(depth))
		c.emit(ops([]byte{0x7c, 0x7d, 0x7e, 0x80, 0x82, 0x86, 0x88, 0x89}[c.IntN(8)])) // div, rem and shifts need specific registers
	}
}

func (c *spillGen) statements(depth int) {
	for range 2 + c.IntN(8) {
		if c.budget < 0 {
			return
		}
		switch choice := c.IntN(12); {
		case choice < 6 || depth == 0:
			c.value(1 + c.IntN(7))
			c.emit(wasm.Set(c.IntN(c.locals)))
		case choice == 6:
			c.value(2)
			c.emit(ops(0x50), ops(0x04, 0x40))
			c.statements(depth - 1)
			c.emit(ops(0x05))
			c.statements(depth - 1)
			c.emit(ops(0x0b))
		case choice == 7:
			c.emit(ops(0x03, 0x40))
			c.statements(depth - 1)
			c.value(2)
			c.emit(ops(0x50, 0x0d, 0, 0x0b))
		case choice == 8:
			c.emit(ops(0x02, 0x40, 0x02, 0x40, 0x02, 0x40))
			c.value(2)
			c.emit(ops(0xa7, 0x0e), wasm.Vec(wasm.Uint(0), wasm.Uint(1)), wasm.Uint(2))
			for range 3 {
				c.emit(ops(0x0b))
				c.statements(depth - 1)
			}
		case choice == 9:
			c.value(2)
			c.emit(wasm.GlobalSet(c.IntN(spillGlobals)))
		case choice == 10:
			c.value(2)
			c.emit(ops(0xa7))
			c.value(4)
			c.emit(ops(0x37, 3, 0)) // i64.store
		default:
			c.emit(ops(0x02, 0x40))
			c.statements(depth - 1)
			c.value(1)
			c.emit(ops(0x50, 0x0d, 0))
			c.statements(depth - 1)
			c.emit(ops(0x0b))
		}
	}
}

// frameBytes returns the size of the largest stack frame in a module's amd64 machine code.
func frameBytes(t *testing.T, module []byte) (largest int64) {
	t.Helper()
	dir := t.TempDir()
	newTestHost(t, false, dir).compile(module)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		code, err := os.ReadFile(path)
		for i := 0; i+7 <= len(code); i++ {
			if slices.Equal(code[i:i+3], []byte{0x48, 0x81, 0xec}) { // sub rsp, size
				if size := int64(binary.LittleEndian.Uint32(code[i+3:])); size < 1<<24 {
					largest = max(largest, size)
				}
			}
		}
		return err
	})
	assert.OK(t, err)
	return largest
}

// TestStackFrameEstimates compares the estimated frame sizes with those in the machine code.
func TestStackFrameEstimates(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("NOT COMPARED: the machine code is read on amd64 only, which has the fewest registers")
	}
	t.Parallel()
	minRatio := 1e9
	for seed := range uint64(60) {
		c := spillGen{Rand: rand.New(rand.NewPCG(seed, 7)), budget: 100 << (seed % 7), calls: seed%3 > 0}
		c.locals = 2 + c.IntN(60)
		for c.budget > 0 {
			c.statements(4)
		}
		c.emit(wasm.Get(0), wasm.Call(0), ops(0x1a)) // leaf functions are not counted
		a := singleFunc("I", "I", seq(wasm.Uint(1), wasm.Uint(uint64(c.locals-1)), ops(0x7e)), seq(c.code, wasm.Get(0)))
		a.Globals = slices.Repeat([][]byte{wasm.Global('I', 1, wasm.I64(7))}, spillGlobals)
		res := mustRewrite(t, a.Encode(), fuel.Options{})
		frame := frameBytes(t, res.Module)
		if frame > 200 {
			minRatio = min(minRatio, float64(res.Info.FrameBytes)/float64(frame))
		}
		if frame > res.Info.FrameBytes {
			t.Errorf("seed %d: a frame takes %d bytes, the estimate is %d", seed, frame, res.Info.FrameBytes)
		}
	}
	t.Logf("smallest ratio of estimated to actual frame size: %.1f", minRatio)
}
