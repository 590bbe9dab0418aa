package fuel_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

// bulkModule exports memory.fill and memory.copy. It also exports a fill in a loop without calls,
// where the fuel is kept in a local.
func bulkModule(pages uint64) wasm.Module {
	args := seq(wasm.Get(0), wasm.Get(1), wasm.Get(2))
	fill, copies := ops(0xfc, 11, 0), ops(0xfc, 10, 0, 0)
	looped := func(work []byte) []byte {
		return wasm.Loop(args, work, wasm.Get(3), wasm.I32(1), ops(0x6a), wasm.Tee(3), wasm.I32(3), ops(0x49, 0x0d, 0))
	}
	a := wasm.Module{Funcs: []wasm.Func{
		{Params: "iii", Code: seq(args, fill)}, {Params: "iii", Code: seq(args, copies)}, {Params: "iii", Locals: seq(wasm.Uint(1), wasm.Uint(1), ops(0x7f)), Code: looped(fill)},
	}}
	a.Exports = []wasm.Export{wasm.ExportMemory(), wasm.ExportFunc("fill", 0), wasm.ExportFunc("copy", 1), wasm.ExportFunc("fill3", 2)}
	a.Memory = seq([]byte{0}, wasm.Uint(pages))
	return a
}

// Chunked operations must have the same effect as whole ones, for any overlap.
func TestBulkChunks(t *testing.T) {
	const pages, size = 80, 80 << 16
	m := newTestHost(t, false, "")
	r := m.mustInstantiate(m.compile(mustRewrite(t, bulkModule(pages).Encode(), fuel.Options{}).Module), ampleFuel, 0)
	rng := rand.New(rand.NewPCG(1, 2))
	memory, _ := r.Memory().Read(0, size)
	for i := range memory {
		memory[i] = byte(rng.Uint32())
	}
	want := bytes.Clone(memory)
	const chunk = 1 << 20
	sizes := []int{0, 1, chunk - 1, chunk, chunk + 1, 2 * chunk, 2*chunk + 7, 3 * chunk, 4*chunk - 1}
	for i := range 60 {
		n := sizes[i%len(sizes)]
		if i >= 3*len(sizes) {
			n = rng.IntN(size)
		}
		to, from := rng.IntN(size-n+1), rng.IntN(size-n+1)
		switch i % 4 {
		case 1: // overlapping ranges
			from = min(to+1, size-n)
		case 2:
			from = max(to-1, 0)
		}
		name, value := "copy", uint64(from)
		if i%5 == 4 {
			name, value = "fill", uint64(i)
			copy(want[to:], bytes.Repeat([]byte{byte(i)}, n))
		} else {
			copy(want[to:to+n], want[from:from+n])
		}
		before := r.used()
		if _, err := r.call(name, uint64(to), value, uint64(n)); err != nil {
			t.Fatal(err)
		}
		if used, minFuel := r.used()-before, uint64(n/16); used < minFuel || used > minFuel+100 {
			t.Errorf("%s of %d bytes used %d units", name, n, used)
		}
		if !bytes.Equal(memory, want) {
			t.Fatalf("%s of %d bytes from %d to %d: wrong memory contents", name, n, from, to)
		}
	}
	before := r.used()
	if _, err := r.call("fill3", 0, 7, 2*chunk); err != nil {
		t.Fatal(err)
	}
	if used := r.used() - before; used < 3*2*chunk/16 || used > 3*2*chunk/16+200 {
		t.Errorf("three fills of 2 MiB used %d units", used)
	}
}

// A chunked operation must trap whenever the whole one would.
func TestBulkChunksTrap(t *testing.T) {
	const pages, size = 48, 48 << 16
	const chunk, end = 1 << 20, 1 << 32
	m := newTestHost(t, false, "")
	c := m.compile(mustRewrite(t, bulkModule(pages).Encode(), fuel.Options{}).Module)
	for _, args := range [][3]uint64{
		{0, 0, size + 1},
		{1, 0, size},
		{0, 1, size},
		{size - chunk, 0, chunk + 1},
		{0, size - chunk, chunk + 1},
		{size + 1, 0, 2 * chunk},
		{0, size + 1, 2 * chunk},
		{end - chunk, 0, 2 * chunk},
		{0, end - chunk, 2 * chunk},
		{end - 2*chunk, 0, 3 * chunk},
		{end - 1, 0, 2*chunk + 1},
		{end - chunk, end - chunk, 2 * chunk},
		{end - chunk - 5, end - 2*chunk, 3 * chunk},
		{0, 0, end - 1},
		{end - 1, end - 1, end - 1},
		{size - 1, 0, end - 1},
	} {
		for _, name := range []string{"fill", "copy"} {
			if name == "fill" && args[0]+args[2] <= size {
				continue
			}
			t.Run(fmt.Sprint(name, args), func(t *testing.T) {
				r := m.mustInstantiate(c, ampleFuel, 0)
				if _, err := r.call(name, args[0], args[1], args[2]); err == nil || !strings.Contains(err.Error(), "out of bounds") {
					t.Errorf("got %v", err)
				}
			})
		}
	}
}
