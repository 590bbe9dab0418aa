package wasi

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"testing"
)

// fakeMemory is a small linear memory.
type fakeMemory []byte

func (m fakeMemory) Read(at, n uint32) ([]byte, bool) {
	if uint64(at)+uint64(n) > uint64(len(m)) {
		return nil, false
	}
	return m[at : at+n : at+n], true
}

func (m fakeMemory) Write(at uint32, b []byte) bool {
	to, ok := m.Read(at, uint32(len(b)))
	copy(to, b)
	return ok
}

func (m fakeMemory) WriteUint32Le(at, v uint32) bool {
	return m.Write(at, binary.LittleEndian.AppendUint32(nil, v))
}

func (m fakeMemory) WriteUint64Le(at uint32, v uint64) bool {
	return m.Write(at, binary.LittleEndian.AppendUint64(nil, v))
}

// setIOVecs writes pairs of address and length at address 0.
func (m fakeMemory) setIOVecs(pairs ...uint32) {
	for i, v := range pairs {
		binary.LittleEndian.PutUint32(m[4*i:], v)
	}
}

func TestStandardInput(t *testing.T) {
	w, m := New(Options{Stdin: []byte("0123456789")}), make(fakeMemory, 256)
	read := Functions()["fd_read"]
	for _, want := range []string{"0123\x00\x0045", "6789\x00\x00", ""} {
		clear(m)
		m.setIOVecs(100, 4, 106, 2)
		errno, stop := read.Call(w, m, []uint64{0, 0, 2, 64})
		n := binary.LittleEndian.Uint32(m[64:])
		got := bytes.TrimRight(m[100:108], "\x00")
		if errno != wasiSuccess || stop != nil || string(got) != string(bytes.TrimRight([]byte(want), "\x00")) {
			t.Errorf("errno %d, %d bytes, %q, want %q", errno, n, m[100:108], want)
		}
	}
	if errno, _ := read.Call(w, m, []uint64{1, 0, 1, 64}); errno != wasiBadFD {
		t.Errorf("reading standard output returned errno %d, want EBADF", errno)
	}
}

func TestStandardOutputLimit(t *testing.T) {
	w, m := New(Options{MaxStdout: 10}), make(fakeMemory, 256)
	copy(m[100:], "abcdefgh")
	write := Functions()["fd_write"]
	for i, want := range []uint32{0, 0, exitOutput} {
		m.setIOVecs(100, 2, 104, 3)
		_, stop := write.Call(w, m, []uint64{1, 0, 2, 64})
		if (stop != nil) != (want != 0) || (stop != nil && stop.ExitCode != want) {
			t.Errorf("write %d: %+v", i, stop)
		}
	}
	if out, over := w.Stdout(); string(out) != "abefgabefg" || !over {
		t.Errorf("got %q, %v", out, over)
	}
	m.setIOVecs(100, 8)
	for range 2 * MaxLogBytes / 8 {
		if errno, stop := write.Call(w, m, []uint64{2, 0, 1, 64}); errno != wasiSuccess || stop != nil {
			t.Fatal(errno, stop)
		}
	}
	if len(w.Log()) != MaxLogBytes {
		t.Errorf("%d bytes logged", len(w.Log()))
	}
	text := New(Options{})
	_, _ = write.Call(text, m, []uint64{1, 0, 1, 64})
	if out, _ := text.Stdout(); len(out) != 0 || string(text.Log()) != "abcdefgh" {
		t.Errorf("without MaxStdout: stdout = %q, log = %q; want the output in the log", out, text.Log())
	}
}

// Runtimes probe descriptors at startup. 0 to 2 must be character devices, and 3, the first
// preopened directory, must not exist.
func TestStandardStreamsAreDevices(t *testing.T) {
	for _, c := range []struct {
		name string
		rest []uint64
		want uint32
	}{
		{"fd_fdstat_get", []uint64{64}, wasiSuccess},
		{"fd_fdstat_set_flags", []uint64{0}, wasiSuccess},
		{"fd_filestat_get", []uint64{64}, wasiSuccess},
		{"fd_seek", []uint64{0, 1, 64}, wasiPipe},
		{"fd_tell", []uint64{64}, wasiPipe},
		{"fd_sync", nil, wasiInvalid},
		{"fd_prestat_get", []uint64{64}, wasiBadFD},
		{"fd_close", nil, wasiSuccess},
	} {
		for fd := range uint64(4) {
			want := c.want
			if fd > 2 {
				want = wasiBadFD
			}
			w, m := New(Options{}), make(fakeMemory, 256)
			if errno, stop := Functions()[c.name].Call(w, m, append([]uint64{fd}, c.rest...)); errno != want || stop != nil {
				t.Errorf("%s(%d): errno %d, want %d", c.name, fd, errno, want)
			}
			if c.name == "fd_filestat_get" && fd < 3 && m[64+16] != characterDevice {
				t.Errorf("stat of %d: % x", fd, m[64:128])
			}
		}
	}
}

func TestArgsContainProgramName(t *testing.T) {
	w, m := New(Options{Program: "resolver"}), make(fakeMemory, 256)
	for name, args := range map[string][]uint64{"args_sizes_get": {0, 4}, "args_get": {8, 100}} {
		if errno, _ := Functions()[name].Call(w, m, args); errno != wasiSuccess {
			t.Errorf("%s: %d", name, errno)
		}
	}
	if m[0] != 1 || m[4] != 9 || m[8] != 100 || string(m[100:109]) != "resolver\x00" {
		t.Errorf("got % x", m[:110])
	}
	if errno, _ := Functions()["args_sizes_get"].Call(New(Options{}), m, []uint64{0, 4}); errno != wasiSuccess || m[0] != 0 || m[4] != 0 {
		t.Errorf("without a program name: errno %d, memory % x", errno, m[:8])
	}
}

// FuzzFunctions checks that every function returns deterministically for any arguments.
func FuzzFunctions(f *testing.F) {
	names := slices.Sorted(maps.Keys(Functions()))
	for i := range names {
		f.Add(uint8(i), uint32(0), uint32(16), uint32(2), uint32(128), []byte("0123456789abcdef0123456789abcdef0123456789abcdef"))
	}
	f.Fuzz(func(t *testing.T, which uint8, a, b, c, d uint32, memory []byte) {
		fn := Functions()[names[int(which)%len(names)]]
		args := make([]uint64, len(fn.Params))
		for i, v := range []uint32{a, b, c, d} {
			if i < len(args) {
				args[i] = uint64(v)
			}
		}
		one, two := slices.Clone(memory), slices.Clone(memory)
		options := Options{WallMs: 7, Seed: []byte("s"), Stdin: []byte("input"), MaxStdout: 5}
		w, v := New(options), New(options)
		e1, s1 := fn.Call(w, fakeMemory(one), args)
		e2, s2 := fn.Call(v, fakeMemory(two), args)
		if e1 != e2 || (s1 == nil) != (s2 == nil) || !bytes.Equal(one, two) || w.MonotonicNs() != v.MonotonicNs() {
			t.Fatalf("%d and %d, %v and %v", e1, e2, s1, s2)
		}
		if out, _ := w.Stdout(); e1 > 76 || len(out) > 5 || len(w.Log()) > MaxLogBytes || w.MonotonicNs() < clockTick {
			t.Fatalf("errno %d, output %q", e1, out)
		}
	})
}

// Several short reads must equal one long read, so that the host can split a call into chunks.
func TestRandomNumbersAreAStream(t *testing.T) {
	random := Functions()["random_get"]
	whole, chunked := make(fakeMemory, 3<<10), make(fakeMemory, 3<<10)
	draw := func(w *World, m fakeMemory, at, n uint64) {
		if errno, _ := random.Call(w, m, []uint64{at, n}); errno != 0 {
			t.Fatalf("random_get returned errno %d", errno)
		}
	}
	one, many := New(Options{Seed: []byte("s")}), New(Options{Seed: []byte("s")})
	draw(one, whole, 5, 3000)
	draw(many, chunked, 5, 1024)
	draw(many, chunked, 5+1024, 1024)
	draw(many, chunked, 5+2048, 3000-2048)
	if !bytes.Equal(whole, chunked) {
		t.Error("chunked reads differ from a single read")
	}
}
