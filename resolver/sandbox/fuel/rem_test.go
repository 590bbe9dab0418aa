package fuel_test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/wasm"
)

// A rewritten remainder must give the same results and traps as the original instruction, and use
// as much fuel as a division.
func TestRemainders(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	operands := []uint64{0, 1, 2, 3, 7, 10, 1000, math.MaxInt32, 1 << 31, math.MaxUint32, math.MaxUint32 - 6, math.MaxInt64, 1 << 63, 1<<63 + 1, math.MaxUint64, math.MaxUint64 - 9}
	for op := byte(0x6f); op <= 0x82; op++ {
		typ, division := "i", op-2
		switch op {
		case 0x6f, 0x70:
		case 0x81, 0x82:
			typ = "I"
		default:
			continue
		}
		before, after := compileBoth(t, m, singleFunc(typ+typ, typ, nil, seq(wasm.Get(0), wasm.Get(1), ops(op))).Encode())
		_, divides := compileBoth(t, m, singleFunc(typ+typ, typ, nil, seq(wasm.Get(0), wasm.Get(1), ops(division))).Encode())
		a, b, d := before(0, 0), after(ampleFuel, 0), divides(ampleFuel, 0)
		for _, x := range operands {
			for _, y := range operands {
				if typ == "i" {
					x, y = uint64(uint32(x)), uint64(uint32(y))
				}
				want, wantErr := a.call("f", x, y)
				got, err := b.call("f", x, y)
				if !slices.Equal(got, want) || firstLine(err) != firstLine(wantErr) {
					t.Errorf("%#x(%#x, %#x) = %x, %v; want %x, %v", op, x, y, got, err, want, wantErr)
				}
			}
		}
		used := b.used()
		if _, err := b.call("f", 7, 5); err != nil {
			t.Fatal(err)
		}
		used = b.used() - used
		if _, err := d.call("f", 7, 5); err != nil || d.used() != used {
			t.Errorf("%#x costs %d, a division %d, %v", op, used, d.used(), err)
		}
	}
}

// firstLine returns an error's message without its stack trace.
func firstLine(err error) string {
	if err == nil {
		return ""
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// A remainder between a loop head and its br_table must not add a charge.
func TestRemaindersBeforeTable(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	code := func(op byte) []byte {
		return seq(wasm.Loop(wasm.Block(wasm.Block(wasm.Get(0), wasm.I32(7), ops(op), wasm.I32(0), ops(0x71, 0x0e, 1, 0, 1))), wasm.Get(0), wasm.I32(1), ops(0x6b), wasm.Tee(0), ops(0x0d, 0)), wasm.Get(0))
	}
	fuelOf := func(op byte) uint64 {
		_, after := compileBoth(t, m, singleFunc("i", "i", nil, code(op)).Encode())
		r := after(ampleFuel, 0)
		if _, err := r.call("f", 1000); err != nil {
			t.Fatal(err)
		}
		return r.used()
	}
	if rem, div := fuelOf(0x70), fuelOf(0x6e); rem != div {
		t.Errorf("with a remainder %d units, with a division %d", rem, div)
	}
}
