package fuel_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
)

const (
	canonical32 = 0x7fc00000
	canonical64 = 0x7ff8000000000000
)

func f32bits(bits uint32) []byte { return binary.LittleEndian.AppendUint32([]byte{0x43}, bits) }

func v128(lo, hi uint64) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{0xfd, 0x0c}, lo)
	return binary.LittleEndian.AppendUint64(b, hi)
}

// edgeCases64 returns operands that produce all kinds of NaNs: signalling, negative and with a payload.
func edgeCases64() []uint64 {
	return []uint64{
		0, 1 << 63, math.Float64bits(1.5), math.Float64bits(-1), math.Float64bits(math.Inf(1)), math.Float64bits(math.Inf(-1)),
		canonical64, canonical64 | 1<<63, 0x7ff0000000000001, 0xfff8000000001234, 0xfff4000000000000, 1, math.Float64bits(1e300),
	}
}

func edgeCases32() []uint32 {
	return []uint32{
		0, 1 << 31, math.Float32bits(1.5), math.Float32bits(-1), 0x7f800000, 0xff800000,
		canonical32, canonical32 | 1<<31, 0x7f800001, 0xffc01234, 0xffa00000, 1, 0x7f000000,
	}
}

func isNaN64(b uint64) bool { return b&^(1<<63) > 0x7ff0000000000000 }
func isNaN32(b uint32) bool { return b&^(1<<31) > 0x7f800000 }

// Rewriting must canonicalize NaNs from arithmetic, and leave other values and bitwise operations
// unchanged.
func TestNaNsAreCanonical(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	for op := byte(0x8b); op <= 0xa6; op++ {
		double := op >= 0x99
		first := byte(0x8b)
		if double {
			first = 0x99
		}
		binaryOp := op-first >= 7
		bitsOnly := op-first <= 1 || op-first == 13 // abs, neg, copysign
		typ, back := "f", byte(0xbc)
		if double {
			typ, back = "F", 0xbd
		}
		params, code := typ, wasm.Get(0)
		if binaryOp {
			params, code = typ+typ, seq(wasm.Get(0), wasm.Get(1))
		}
		result := map[string]string{"f": "i", "F": "I"}[typ]
		before, after := compileBoth(t, m, singleFunc(params, result, nil, seq(code, ops(op, back))).Encode())
		compareFloats(t, fmt.Sprintf("%#x", op), before(0, 0), after(ampleFuel, 0), double, binaryOp, bitsOnly)
	}
}

func compareFloats(t *testing.T, name string, a, b instance, double, binaryOp, bitsOnly bool) {
	t.Helper()
	var operands []uint64
	for _, x := range edgeCases32() {
		operands = append(operands, uint64(x))
	}
	if double {
		operands = edgeCases64()
	}
	for _, x := range operands {
		for _, y := range operands {
			args := []uint64{x}
			if binaryOp {
				args = append(args, y)
			}
			want, err := a.call("f", args...)
			assert.OK(t, err)
			got, err := b.call("f", args...)
			assert.OK(t, err)
			w, g := want[0], got[0]
			if !bitsOnly && double && isNaN64(w) {
				w = canonical64
			}
			if !double {
				w, g = uint64(uint32(w)), uint64(uint32(g))
				if !bitsOnly && isNaN32(uint32(w)) {
					w = canonical32
				}
			}
			if g != w {
				t.Errorf("%s(%x) = %x, want %x", name, args, g, w)
			}
		}
	}
}

// TestNaNConversions covers demotion and promotion.
func TestNaNConversions(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	_, demote := compileBoth(t, m, singleFunc("F", "i", nil, seq(wasm.Get(0), ops(0xb6, 0xbc))).Encode())
	_, promote := compileBoth(t, m, singleFunc("f", "I", nil, seq(wasm.Get(0), ops(0xbb, 0xbd))).Encode())
	d, p := demote(ampleFuel, 0), promote(ampleFuel, 0)
	for _, x := range edgeCases64() {
		got, err := d.call("f", x)
		assert.OK(t, err)
		want := math.Float32bits(float32(math.Float64frombits(x)))
		if isNaN64(x) {
			want = canonical32
		}
		if uint32(got[0]) != want {
			t.Errorf("demote(%x) = %x, want %x", x, got[0], want)
		}
	}
	for _, x := range edgeCases32() {
		got, err := p.call("f", uint64(x))
		assert.OK(t, err)
		want := math.Float64bits(float64(math.Float32frombits(x)))
		if isNaN32(x) {
			want = canonical64
		}
		if got[0] != want {
			t.Errorf("promote(%x) = %x, want %x", x, got[0], want)
		}
	}
}

// TestVectorNaNs is like TestNaNsAreCanonical, but for vector instructions.
func TestVectorNaNs(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	unary32, binary32 := []byte{0x67, 0x68, 0x69, 0x6a, 0xe3}, []byte{0xe4, 0xe5, 0xe6, 0xe7, 0xe8, 0xe9}
	unary64, binary64 := []byte{0x74, 0x75, 0x7a, 0x94, 0xef}, []byte{0xf0, 0xf1, 0xf2, 0xf3, 0xf4, 0xf5}
	for _, op := range slices.Concat(unary32, binary32, unary64, binary64) {
		double := slices.Contains(unary64, op) || slices.Contains(binary64, op)
		two := slices.Contains(binary32, op) || slices.Contains(binary64, op)
		splat := seq(wasm.Get(0), ops(0xbe, 0xfd, 0x13))
		other := seq(wasm.Get(1), ops(0xbe, 0xfd, 0x13))
		params, result, lane := "ii", "i", ops(0xfd, 0x1b, 3)
		if double {
			splat, other = seq(wasm.Get(0), ops(0xbf, 0xfd, 0x14)), seq(wasm.Get(1), ops(0xbf, 0xfd, 0x14))
			params, result, lane = "II", "I", ops(0xfd, 0x1d, 1)
		}
		code := splat
		if two {
			code = seq(code, other)
		}
		code = seq(code, ops(0xfd, op))
		if op >= 0x80 {
			code = append(code, 1)
		}
		before, after := compileBoth(t, m, singleFunc(params, result, nil, seq(code, lane)).Encode())
		compareFloats(t, fmt.Sprintf("0xfd %#x", op), before(0, 0), after(ampleFuel, 0), double, true, false)
	}
}

// Canonicalization may be skipped only if the next instruction cannot observe the NaN's bits.
func TestNaNsInChains(t *testing.T) {
	t.Parallel()
	m := newTestHost(t, false, "")
	zero, inf := wasm.F64Bits(0), wasm.F64Bits(math.Float64bits(math.Inf(1)))
	nan := seq(inf, zero, ops(0xa2)) // f64.mul
	nan32 := seq(f32bits(0x7f800000), f32bits(0), ops(0x94))
	vnan := seq(v128(0x7ff0000000000000, 0x7ff0000000000000), v128(0, 0), ops(0xfd, 0xf2, 1))
	for name, c := range map[string]struct {
		code []byte
		want uint64
		nans int
	}{
		"sum":               {seq(wasm.F64Bits(1), nan, ops(0xa0, 0xbd)), canonical64, 1},
		"first operand":     {seq(nan, wasm.F64Bits(1), ops(0xa0, 0xbd)), canonical64, 2},
		"sign":              {seq(nan, ops(0x9a, 0xbd)), canonical64 | 1<<63, 1},
		"copysign":          {seq(wasm.F64Bits(1), nan, ops(0xa6, 0xbd)), 1, 1},
		"compared":          {seq(wasm.F64Bits(1), nan, ops(0x61, 0xad)), 0, 0},
		"truncated":         {seq(nan, ops(0xfc, 6)), 0, 0},
		"demoted, promoted": {seq(nan, ops(0xb6, 0xbb, 0xbd)), canonical64, 1},
		"f32":               {seq(nan32, ops(0xbb, 0xbd)), canonical64, 1},
		"local":             {seq(nan, ops(0x21, 0, 0x20, 0, 0xbd)), canonical64, 1},
		"other lanes": {
			seq(vnan, v128(0, 0), ops(0xfd, 0xe4, 1, 0xfd, 0x1d, 0)),
			0x7fc0000000000000, 2,
		}, // f32x4.add reads the upper half of an f64 NaN as an f32 NaN
		"same lanes": {seq(v128(0, 0), vnan, ops(0xfd, 0xf0, 1, 0xfd, 0x1d, 0)), canonical64, 1},
	} {
		module := singleFunc("", "I", seq(wasm.Uint(1), wasm.Uint(1), ops(0x7c)), c.code).Encode()
		if res := mustRewrite(t, module, options()); res.Info.NaNs != c.nans {
			t.Errorf("%s: %d canonicalizations, want %d", name, res.Info.NaNs, c.nans)
		}
		_, after := compileBoth(t, m, module)
		r := after(ampleFuel, 0)
		got, err := r.call("f")
		if err != nil {
			t.Fatal(name, err)
		}
		if got[0] != c.want {
			t.Errorf("%s: %x, want %x", name, got[0], c.want)
		}
	}
}
