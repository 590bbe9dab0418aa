package resolver

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver/wasi"
)

// tick is the number of nanoseconds by which each read advances the monotonic clock.
const tick = 1000

// wasiTestModule returns a module that runs code, which can call imports by index, and then
// responds with the 32 bytes at address 64.
func wasiTestModule(imports []importDef, code []byte) asm {
	n := len(imports)
	head := slices.Concat(binary.LittleEndian.AppendUint32(nil, 0), make([]byte, 4), binary.LittleEndian.AppendUint32(nil, 32))
	a := resolverModule(nil, slices.Concat(code, i64(52<<32|int64(12+32))))
	a.imports = imports
	a.exports = []exportDef{{"memory", 2, 0}, {"dynamo_alloc", 0, n}, {"dynamo_resolve_v1", 0, n + 1}}
	a.data = vec(slices.Concat([]byte{0}, i32(52), []byte{opEnd}, str(string(head))))
	return a
}

func (a asm) mergePayload(t *testing.T, req Request) []byte {
	t.Helper()
	m := mustCompile(t, newRuntime(t, testLimits()), a.build())
	got, _, err := m.Merge(t.Context(), req, 100)
	assert.OK(t, err)
	return got.Payload
}

func wasiImport(name string) importDef {
	return importDef{wasi.Module, name, wasi.Functions()[name].Params, "i"}
}

func TestClockUsesNewestSiblingTime(t *testing.T) {
	read := func(clock int64, at int64) []byte {
		return slices.Concat(i32(clock), i64(0), i32(at), callOp(0), ops(0x1a))
	}
	code := slices.Concat(read(0, 64), read(1, 72), read(0, 80), read(1, 88))
	b := wasiTestModule([]importDef{wasiImport("clock_time_get")}, code).mergePayload(t, twoSiblings())
	for i, want := range []uint64{7_000_000, tick, 7_000_000, 2 * tick} {
		if got := binary.LittleEndian.Uint64(b[8*i:]); got != want {
			t.Errorf("clock read %d = %d, want %d", i, got, want)
		}
	}
}

func TestRandomIsSeededByRequest(t *testing.T) {
	code := slices.Concat(i32(64), i32(32), callOp(0), ops(0x1a))
	a := wasiTestModule([]importDef{wasiImport("random_get")}, code)
	one, again := a.mergePayload(t, twoSiblings()), a.mergePayload(t, twoSiblings())
	if !bytes.Equal(one, again) || bytes.Equal(one, make([]byte, 32)) {
		t.Errorf("got % x and % x, want equal non-zero bytes", one, again)
	}
	other := twoSiblings()
	other.Key = []byte("l")
	if bytes.Equal(one, a.mergePayload(t, other)) {
		t.Error("a different request got the same random bytes")
	}
}

func TestSleepTakesNoTime(t *testing.T) {
	// Sleep for an hour on the monotonic clock with a subscription at 128, then read the clock.
	const hour = 3600 * 1_000_000_000
	code := slices.Concat(
		i32(128), i32(1), ops(0x36, 2, 16), // clock id
		i32(128), i64(hour), ops(0x37, 3, 24),
		i32(128), i32(256), i32(1), i32(64), callOp(0), ops(0x1a),
		i32(1), i64(0), i32(72), callOp(1), ops(0x1a),
	)
	b := wasiTestModule([]importDef{wasiImport("poll_oneoff"), wasiImport("clock_time_get")}, code).mergePayload(t, twoSiblings())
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
					code = append(code, i32(v)...)
				} else {
					code = append(code, i64(v)...)
				}
			}
			code = slices.Concat(i32(64), code, callOp(0), ops(0x36, 2, 0))
			b := wasiTestModule([]importDef{{wasi.Module, name, f.Params, "i"}}, code).mergePayload(t, twoSiblings())
			if errno := binary.LittleEndian.Uint32(b); errno > 76 {
				t.Errorf("%s returned the invalid errno %d", name, errno)
			}
		}
	}
}

func TestExitIsAFailure(t *testing.T) {
	for _, status := range []int64{0, 1, 0xefffffff - 1<<32} {
		a := wasiTestModule([]importDef{{wasi.Module, "proc_exit", "i", ""}}, slices.Concat(i32(status), callOp(0)))
		m := mustCompile(t, newRuntime(t, testLimits()), a.build())
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeExit {
			t.Errorf("exit(%d): got %v, want %v", status, err, CodeExit)
		}
	}
}
