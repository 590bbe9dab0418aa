package memory

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

// drawMemory returns mostly zero memory whose size need not be a multiple of the page size.
func drawMemory(t *rapid.T) []byte {
	b := make([]byte, rapid.IntRange(0, 9*pageBytes).Draw(t, "size"))
	writeRandom(t, b)
	return b
}

func writeRandom(t *rapid.T, b []byte) {
	if len(b) == 0 {
		return
	}
	for range rapid.IntRange(0, 6).Draw(t, "writes") {
		at := rapid.IntRange(0, len(b)-1).Draw(t, "at")
		n := rapid.SampledFrom([]int{1, 100, pageBytes, 2 * pageBytes}).Draw(t, "n")
		v := rapid.Byte().Draw(t, "v")
		for i := at; i < min(at+n, len(b)); i++ {
			b[i] = v
		}
	}
}

func TestRestore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		memory := drawMemory(t)
		want := bytes.Clone(memory)
		s := newSnapshot(memory, nonZeroPages(memory), 0)
		if s.Size() != len(want) || s.Bytes() > len(want) {
			t.Fatalf("size %d, kept %d of %d bytes", s.Size(), s.Bytes(), len(want))
		}
		more := rapid.SampledFrom([]int{0, 1, 3 * pageBytes}).Draw(t, "more")
		memory = append(memory, make([]byte, more)...)
		for range 3 {
			writeRandom(t, memory)
			s.restore(memory)
			if !bytes.Equal(memory[:len(want)], want) || !bytes.Equal(memory[len(want):], make([]byte, more)) {
				t.Fatal("memory differs from the snapshot")
			}
		}
	})
}

// fakeEngine uses a Linear in the same way as wazero.
type fakeEngine struct {
	l        *Linear
	maxPages uint32
	b        []byte
}

func (e *fakeEngine) Size() uint32 { return uint32(len(e.b)) }

func (e *fakeEngine) Grow(pages uint32) (uint32, bool) {
	before := e.Size() / wasmPageBytes
	if before+pages > e.maxPages {
		return 0, false
	}
	b := e.l.Reallocate(uint64(before+pages) * wasmPageBytes)
	if b == nil {
		return 0, false
	}
	e.b = b
	return before, true
}

func TestLinear(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		minPages := rapid.Uint32Range(0, 3).Draw(t, "minPages")
		maxPages := minPages + rapid.Uint32Range(1, 100).Draw(t, "more")
		e := &fakeEngine{l: NewLinear(uint64(maxPages) * wasmPageBytes), maxPages: maxPages}
		// Simulate kernels without mmap or page tracking.
		e.l.onHeap, e.l.untracked = rapid.Bool().Draw(t, "heap"), rapid.Bool().Draw(t, "untracked")
		e.b = e.l.Reallocate(uint64(minPages) * wasmPageBytes)
		writeRandom(t, e.b)
		want := bytes.Clone(e.b)
		s := e.l.Take(e, 1<<30)
		defer freeAll(t, s, e.l)
		for range 5 {
			for range rapid.IntRange(0, 3).Draw(t, "growths") {
				before := e.Size()
				e.Grow(rapid.Uint32Range(1, 50).Draw(t, "pages"))
				if e.Size() > before && !bytes.Equal(e.b[before:], make([]byte, e.Size()-before)) {
					t.Fatal("grown memory is not zero")
				}
				writeRandom(t, e.b)
			}
			full := e.Size() == maxPages*wasmPageBytes
			if e.l.Restore(e, s) == full {
				t.Fatalf("restored %v at %d of %d pages", !full, e.Size()/wasmPageBytes, maxPages)
			}
			if full {
				return
			}
			if !bytes.Equal(e.b, want) || e.l.Bytes() > len(want)+MaxSpareBytes*3/2 {
				t.Fatalf("memory differs from the snapshot, or holds %d bytes for a size of %d", e.l.Bytes(), len(want))
			}
		}
	})
}

// fataler is implemented by testing.TB and rapid.T.
type fataler interface {
	Helper()
	Fatal(args ...any)
}

func freeAll(t fataler, s *Snapshot, memories ...*Linear) {
	t.Helper()
	for _, l := range memories {
		l.Free()
	}
	assert.OK(t, s.Close())
}

// A snapshot can be restored into a memory with a different size and contents.
func TestRestoreIntoOtherMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const maxPages = 40
		one, other := &fakeEngine{l: NewLinear(wasmPageBytes * maxPages), maxPages: maxPages}, &fakeEngine{l: NewLinear(wasmPageBytes * maxPages), maxPages: maxPages}
		for _, e := range []*fakeEngine{one, other} {
			e.l.onHeap, e.l.untracked = rapid.Bool().Draw(t, "heap"), rapid.Bool().Draw(t, "untracked")
			e.b = e.l.Reallocate(wasmPageBytes * rapid.Uint64Range(0, maxPages-1).Draw(t, "pages"))
			writeRandom(t, e.b)
		}
		want := bytes.Clone(one.b)
		s := one.l.Take(one, 1<<30)
		defer freeAll(t, s, one.l, other.l)
		for _, e := range []*fakeEngine{other, one, other} {
			if !e.l.Restore(e, s) || !bytes.Equal(e.b, want) {
				t.Fatal("memory differs from the snapshot")
			}
			writeRandom(t, e.b)
		}
	})
}

// Only non-zero pages count toward the limit of Take.
func TestTakeIsBounded(t *testing.T) {
	e := &fakeEngine{l: NewLinear(wasmPageBytes * 40), maxPages: 40}
	e.b = e.l.Reallocate(wasmPageBytes * 40)
	e.b[0], e.b[wasmPageBytes] = 1, 1
	if e.l.Take(e, 2*pageBytes-1) != nil {
		t.Error("Take succeeded above its limit")
	}
	s := e.l.Take(e, 2*pageBytes)
	if s == nil {
		t.Fatal("Take failed within its limit")
	}
	freeAll(t, s, e.l)
}

func TestZeroPagesAreNotKept(t *testing.T) {
	b := make([]byte, 100*pageBytes)
	b[7*pageBytes+5], b[8*pageBytes] = 1, 1
	s := newSnapshot(b, nonZeroPages(b), 0)
	if s.Bytes() != 2*pageBytes || len(s.runs) != 1 {
		t.Errorf("kept %d bytes in %d runs", s.Bytes(), len(s.runs))
	}
}

// BenchmarkTrackedRestore is like BenchmarkRestore, but with page tracking.
func BenchmarkTrackedRestore(b *testing.B) {
	for _, size := range []int{64 << 10, 1 << 20, 4 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			e, s, _ := restoredMemory(b, size)
			b.SetBytes(int64(size))
			for b.Loop() {
				e.b[100]++
				e.b[size-1]++
				e.l.Restore(e, s)
			}
		})
	}
}

func BenchmarkRestore(b *testing.B) {
	for _, size := range []int{64 << 10, 1 << 20, 4 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			memory := make([]byte, size)
			for i := range size / 2 {
				memory[i] = byte(i)
			}
			s := newSnapshot(memory, nonZeroPages(memory), 0)
			b.SetBytes(int64(size))
			for b.Loop() {
				memory[100]++
				memory[size-1]++
				s.restore(memory)
			}
		})
	}
}

// restoredMemory returns a half-filled memory of size bytes that has been restored once.
func restoredMemory(t testing.TB, size int) (*fakeEngine, *Snapshot, []byte) {
	t.Helper()
	e := &fakeEngine{l: NewLinear(64 << 20), maxPages: 1024}
	e.b = e.l.Reallocate(uint64(size))
	for i := range size / 2 {
		e.b[i] = byte(i*7 + 1)
	}
	want := bytes.Clone(e.b)
	s := e.l.Take(e, size)
	t.Cleanup(func() { freeAll(t, s, e.l) })
	if !e.l.Restore(e, s) {
		t.Fatal("restore failed")
	}
	return e, s, want
}

// Page tracking is used if available, only written pages count as held, and they are eventually
// freed.
func TestPageTracking(t *testing.T) {
	const size = 40 * wasmPageBytes
	e, s, want := restoredMemory(t, size)
	if _, err := os.Stat("/proc/self/pagemap"); (err == nil) != (e.l.cow != nil) && runtime.GOOS == "linux" {
		t.Fatalf("page tracking enabled = %v, but stat of pagemap returned %v", (e.l.cow != nil), err)
	}
	if e.l.cow == nil {
		return
	}
	write := func(pages int) {
		for i := range pages {
			e.b[(i*size/pages+i)%size] ^= 0xff
		}
		if !e.l.Restore(e, s) || !bytes.Equal(e.b, want) {
			t.Fatalf("memory differs from the snapshot after %d pages were written", pages)
		}
	}
	page := os.Getpagesize()
	for range 3 {
		write(5)
		if e.l.Bytes() == 0 || e.l.Bytes() > 5*page {
			t.Fatalf("Bytes() = %d, want 1 to 5 pages", e.l.Bytes())
		}
	}
	write(100)
	if e.l.Bytes() < 100*pageBytes {
		t.Fatalf("Bytes() = %d, want at least 100 pages", e.l.Bytes())
	}
	for range 2 * maxUnchanged {
		write(1)
	}
	if e.l.Bytes() > 5*page {
		t.Errorf("Bytes() = %d, want at most 5 pages", e.l.Bytes())
	}
}

// Memory that grows beyond the tracked region does not move, and Restore frees the excess.
func TestGrowthBeyondTrackedRegion(t *testing.T) {
	const size = 2 * wasmPageBytes
	e, s, want := restoredMemory(t, size)
	for range 3 {
		e.b[7]++
		at := &e.b[0]
		if _, ok := e.Grow((MaxSpareBytes + size) / wasmPageBytes); !ok {
			t.Fatal("Grow failed")
		}
		if (e.l.mapped && at != &e.b[0]) || e.b[7] == want[7] {
			t.Fatal("Grow moved the memory or lost a write")
		}
		clear(e.b[size:])
		e.b[len(e.b)-1], e.b[size] = 1, 1
		if !e.l.Restore(e, s) || !bytes.Equal(e.b, want) {
			t.Fatal("memory differs from the snapshot")
		}
		if n := e.l.Bytes(); n > size+MaxSpareBytes {
			t.Fatalf("Bytes() = %d: Restore did not free the excess", n)
		}
		if before, ok := e.Grow(1); !ok || before != 2 || !bytes.Equal(e.b[size:], make([]byte, wasmPageBytes)) {
			t.Fatal("grown memory is not zero")
		}
		e.b[size]++
	}
}

// TestRestoredMemoriesAreIsolated restores two memories to one snapshot.
func TestRestoredMemoriesAreIsolated(t *testing.T) {
	e, s, want := restoredMemory(t, wasmPageBytes)
	other := &fakeEngine{l: NewLinear(64 << 20), maxPages: 1024}
	other.b = other.l.Reallocate(wasmPageBytes)
	defer other.l.Free()
	if !other.l.Restore(other, s) {
		t.Fatal("restore failed")
	}
	e.b[3]++
	if !bytes.Equal(other.b, want) {
		t.Error("a write to one memory is visible in the other")
	}
}
