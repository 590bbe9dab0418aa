package resolver

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/wasi"
)

// tick is the number of nanoseconds by which each read advances the monotonic clock.
const tick = 1000

// wasiTestModule returns a module that runs code, which can call imports by index, and then
// responds with the 32 bytes at address 64.
func wasiTestModule(imports []wasm.Import, code []byte) wasm.Module {
	head := slices.Concat(binary.LittleEndian.AppendUint32(nil, 0), make([]byte, 4), binary.LittleEndian.AppendUint32(nil, 32))
	a := resolverModule(nil, slices.Concat(code, wasm.I64(52<<32|int64(12+32))))
	return a.WithImports(imports...).WithData(52, head)
}

func mergePayload(t *testing.T, a wasm.Module, req Request) []byte {
	t.Helper()
	m := mustCompile(t, newRuntime(t, testLimits()), a.Encode())
	got, _, err := m.Merge(t.Context(), req, 100)
	assert.OK(t, err)
	return got.Payload
}

func wasiImport(name string) wasm.Import {
	return wasm.Import{Module: wasi.Module, Name: name, Params: wasi.Functions()[name].Params, Results: "i"}
}

func TestClockUsesNewestSiblingTime(t *testing.T) {
	read := func(clock int64, at int64) []byte {
		return slices.Concat(wasm.I32(clock), wasm.I64(0), wasm.I32(at), wasm.Call(0), ops(0x1a))
	}
	code := slices.Concat(read(0, 64), read(1, 72), read(0, 80), read(1, 88))
	b := mergePayload(t, wasiTestModule([]wasm.Import{wasiImport("clock_time_get")}, code), twoSiblings())
	for i, want := range []uint64{7_000_000, tick, 7_000_000, 2 * tick} {
		if got := binary.LittleEndian.Uint64(b[8*i:]); got != want {
			t.Errorf("clock read %d = %d, want %d", i, got, want)
		}
	}
}

func TestRandomIsSeededByRequest(t *testing.T) {
	code := slices.Concat(wasm.I32(64), wasm.I32(32), wasm.Call(0), ops(0x1a))
	a := wasiTestModule([]wasm.Import{wasiImport("random_get")}, code)
	one, again := mergePayload(t, a, twoSiblings()), mergePayload(t, a, twoSiblings())
	if !bytes.Equal(one, again) || bytes.Equal(one, make([]byte, 32)) {
		t.Errorf("got % x and % x, want equal non-zero bytes", one, again)
	}
	other := twoSiblings()
	other.Key = []byte("l")
	if bytes.Equal(one, mergePayload(t, a, other)) {
		t.Error("a different request got the same random bytes")
	}
}

func TestSleepTakesNoTime(t *testing.T) {
	// Sleep for an hour on the monotonic clock with a subscription at 128, then read the clock.
	const hour = 3600 * 1_000_000_000
	code := slices.Concat(
		wasm.I32(128), wasm.I32(1), ops(0x36, 2, 16), // clock id
		wasm.I32(128), wasm.I64(hour), ops(0x37, 3, 24),
		wasm.I32(128), wasm.I32(256), wasm.I32(1), wasm.I32(64), wasm.Call(0), ops(0x1a),
		wasm.I32(1), wasm.I64(0), wasm.I32(72), wasm.Call(1), ops(0x1a),
	)
	b := mergePayload(t, wasiTestModule([]wasm.Import{wasiImport("poll_oneoff"), wasiImport("clock_time_get")}, code), twoSiblings())
	if n := binary.LittleEndian.Uint32(b); n != 1 {
		t.Errorf("got %d events, want 1", n)
	}
	if now := binary.LittleEndian.Uint64(b[8:]); now != hour+tick {
		t.Errorf("clock = %d, want one hour and one tick", now)
	}
}

func TestHostRejectsOutOfBoundsAddresses(t *testing.T) {
	for name, f := range wasi.Functions() {
		if name == "proc_exit" {
			continue
		}
		// Pass -1 for all parameters, and also try valid clocks and descriptors as the first.
		for _, first := range []int64{-1, 0, 1} {
			var code []byte
			for i, p := range f.Params {
				v := int64(-1)
				if i == 0 {
					v = first
				}
				if p == 'i' {
					code = append(code, wasm.I32(v)...)
				} else {
					code = append(code, wasm.I64(v)...)
				}
			}
			code = slices.Concat(wasm.I32(64), code, wasm.Call(0), ops(0x36, 2, 0))
			b := mergePayload(t, wasiTestModule([]wasm.Import{{Module: wasi.Module, Name: name, Params: f.Params, Results: "i"}}, code), twoSiblings())
			if errno := binary.LittleEndian.Uint32(b); errno > 76 {
				t.Errorf("%s returned the invalid errno %d", name, errno)
			}
		}
	}
}

func TestExitIsAFailure(t *testing.T) {
	for _, status := range []int64{0, 1, 0xefffffff - 1<<32} {
		a := wasiTestModule([]wasm.Import{{Module: wasi.Module, Name: "proc_exit", Params: "i"}}, slices.Concat(wasm.I32(status), wasm.Call(0)))
		m := mustCompile(t, newRuntime(t, testLimits()), a.Encode())
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeExit {
			t.Errorf("exit(%d): got %v, want %v", status, err, CodeExit)
		}
	}
}
