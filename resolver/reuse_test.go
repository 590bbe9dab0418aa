package resolver

import (
	"bytes"
	"context"
	"encoding/binary"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
	"dynamo/resolver/sandbox/memory"
)

// The first byte of the key selects which state statefulModule changes. It responds with all its
// state.
const (
	changeGlobal = 1 << iota
	changeMemory
	growMemory
	changeTable
	endWithTrap
	endWithError
)

// statefulModule keeps state in integer and float globals, in memory, in grown memory and, if
// tables is set, in a table.
func statefulModule(tables bool) wasm.Module {
	const (
		cell    = 512                             // address of the counter in memory
		payload = 64                              // address of the payload, 12 bytes into the response
		key     = requestAddr + 4 + 4 + 4 + 2 + 4 // after magic, flags, "ks" and a length
		size    = 5 * 4
	)
	ifKeyHas := func(bit int64, then ...[]byte) []byte {
		return slices.Concat(wasm.I32(key), ops(0x2d, 0, 0), wasm.I32(bit), ops(0x71, wasm.OpIf, 0x40), slices.Concat(then...), ops(wasm.OpEnd))
	}
	put := func(at int64, value ...byte) []byte {
		return slices.Concat(wasm.I32(payload+at), value, ops(0x36, 2, 0))
	}
	last := slices.Concat(ops(0x3f, 0), wasm.I32(16), ops(0x74), wasm.I32(1), ops(0x6b)) // memory.size << 16 - 1
	code := slices.Concat(
		ifKeyHas(changeGlobal,
			ops(wasm.OpGlobalGet, 0), wasm.I32(1), ops(0x6a, 0x24, 0),
			ops(wasm.OpGlobalGet, 1), wasm.I64(1), ops(0x7c, 0x24, 1),
			ops(wasm.OpGlobalGet, 2, wasm.OpGlobalGet, 2, 0xa0, 0x24, 2)),
		ifKeyHas(changeMemory, wasm.I32(cell), wasm.I32(cell), ops(0x28, 2, 0), wasm.I32(1), ops(0x6a, 0x36, 2, 0)),
		ifKeyHas(growMemory,
			wasm.I32(3), ops(wasm.OpMemoryGrow, 0, 0x1a),
			// Increment the last byte, to detect grown memory that was not zeroed.
			last, last, ops(0x2d, 0, 0), wasm.I32(1), ops(0x6a, 0x3a, 0, 0)),
		put(0, wasm.OpGlobalGet, 0),
		put(4, slices.Concat(ops(wasm.OpGlobalGet, 1, 0xa7), ops(wasm.OpGlobalGet, 2, 0xaa, 0x6a))...),
		put(8, slices.Concat(wasm.I32(cell), ops(0x28, 2, 0))...),
		put(12, slices.Concat(ops(0x3f, 0), wasm.I32(8), ops(0x74), last, ops(0x2d, 0, 0, 0x6a))...),
	)
	if tables {
		code = slices.Concat(code,
			ifKeyHas(changeTable, wasm.I32(0), ops(wasm.OpRefFunc, 0, 0x26, 0)), // table.set
			put(16, slices.Concat(wasm.I32(0), ops(0x25, 0, 0xd1))...))          // table.get, ref.is_null
	}
	code = slices.Concat(code,
		ifKeyHas(endWithTrap, trapOp),
		ifKeyHas(endWithError, wasm.I32(payload-12), wasm.I32(int64(StatusError)), ops(0x36, 2, 0)),
		wasm.I64((payload-12)<<32|(12+size)))
	a := resolverModule(nil, code)
	a.Globals = [][]byte{
		slices.Concat(ops(0x7f, 1), wasm.I32(5), ops(wasm.OpEnd)), slices.Concat(ops(0x7e, 1), wasm.I64(1<<40), ops(wasm.OpEnd)),
		slices.Concat(ops(0x7c, 1, wasm.OpF64Const, 0, 0, 0, 0, 0, 0, 0xf0, 0x3f, wasm.OpEnd)), slices.Concat(ops(0x7f, 0), wasm.I32(5), ops(wasm.OpEnd)),
	}
	a.Tables = [][]byte{{0x70, 0, 1}}
	if tables { // ref.func 0 must be declared somewhere
		a.Elements = [][]byte{slices.Concat(ops(3, 0), wasm.Vec(wasm.Uint(0)))}
	}
	head := binary.LittleEndian.AppendUint32(make([]byte, 8), size)
	a.Data = [][]byte{wasm.ActiveData(payload-12, head)}
	return a
}

type mergeResult struct {
	resp   Response
	code   Code
	memory uint64
}

func mergeKey(m *Module, key byte) mergeResult {
	req := twoSiblings()
	req.Key = []byte{key}
	resp, outcome, err := m.Merge(context.Background(), req, 100)
	return mergeResult{resp, CodeOf(err), outcome.MemoryBytes}
}

// Reused instances must give the same results as new ones for any sequence of merges.
func TestReusedInstancesAreReset(t *testing.T) {
	for _, tables := range []bool{false, true} {
		r := newRuntime(t, testLimits())
		reused, fresh := mustCompile(t, r, statefulModule(tables).Encode()), mustCompile(t, r, statefulModule(tables).Encode())
		if reused.restorable == tables {
			t.Fatalf("tables %v: restorable %v", tables, reused.restorable)
		}
		fresh.restorable = false // use a new instance for every merge
		rapid.Check(t, func(t *rapid.T) {
			for _, key := range rapid.SliceOfN(rapid.ByteRange(0, 63), 1, 20).Draw(t, "keys") {
				got, want := mergeKey(reused, key), mergeKey(fresh, key)
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("key %b: got %+v, want %+v", key, got, want)
				}
			}
		})
		distinct := map[string]bool{}
		for key := range byte(64) {
			distinct[string(mergeKey(fresh, key).resp.Payload)] = true
		}
		if minDistinct := map[bool]int{false: 8, true: 16}[tables]; len(distinct) < minDistinct {
			t.Errorf("tables %v: only %d distinct responses: the module does not change enough state", tables, len(distinct))
		}
		mergeKey(reused, 0) // the last one may have trapped
		if n, _ := r.Idle(); (n == 0) != tables {
			t.Errorf("tables %v: %d idle instances", tables, n)
		}
	}
}

// A module whose state cannot be restored gets a new instance for each merge.
func TestUnrestorableModules(t *testing.T) {
	null := ops(wasm.OpRefNull, 0x70)
	three := slices.Concat(wasm.I32(0), wasm.I32(0), wasm.I32(0))
	for name, c := range map[string]struct {
		code []byte
		want bool
	}{
		"memory.fill": {slices.Concat(three, ops(0xfc, 11, 0)), true},
		"memory.copy": {slices.Concat(three, ops(0xfc, 10, 0, 0)), true},
		"table.get":   {slices.Concat(wasm.I32(0), ops(0x25, 0, 0x1a)), true},
		"table.size":  {ops(0xfc, 16, 0, 0x1a), true},
		"table.set":   {slices.Concat(wasm.I32(0), null, ops(0x26, 0)), false},
		"elem.drop":   {ops(0xfc, 13, 0), false},
		"table.init":  {slices.Concat(three, ops(0xfc, 12, 0, 0)), false},
		"table.copy":  {slices.Concat(three, ops(0xfc, 14, 0, 0)), false},
		"table.grow":  {slices.Concat(null, wasm.I32(0), ops(0xfc, 15, 0, 0x1a)), false},
		"table.fill":  {slices.Concat(wasm.I32(0), null, wasm.I32(0), ops(0xfc, 17, 0)), false},
		"data.drop":   {ops(0xfc, 9, 0), false},
	} {
		r := newRuntime(t, testLimits())
		a := resolverModule(frame.AppendResponse(nil, Response{}), slices.Concat(c.code, wasm.I64(16<<32|12)))
		a.Tables = [][]byte{{0x70, 0, 1}}
		a.Elements = [][]byte{slices.Concat(ops(1, 0), wasm.Vec(wasm.Uint(0)))} // passive
		if name == "data.drop" {
			a.HasDataCount = true
		}
		m := mustCompile(t, r, a.Encode())
		if got := mergeKey(m, 0); got.code != "" {
			t.Errorf("%s: %+v", name, got)
		}
		if n, _ := r.Idle(); m.restorable != c.want || (n == 1) != c.want {
			t.Errorf("%s: restorable %v, %d idle", name, m.restorable, n)
		}
	}
	for name, global := range map[string][]byte{
		"vector":    slices.Concat(ops(0x7b, 1, wasm.OpPrefixFD, wasm.OpV128Const), make([]byte, 16), ops(wasm.OpEnd)),
		"reference": ops(0x70, 1, wasm.OpRefNull, 0x70, wasm.OpEnd),
	} {
		a := resolverModule(frame.AppendResponse(nil, Response{}), nil)
		a.Globals = [][]byte{global}
		if m := mustCompile(t, newRuntime(t, testLimits()), a.Encode()); m.restorable || mergeKey(m, 0).code != "" {
			t.Errorf("module with a mutable %s global is restorable or fails to merge", name)
		}
	}
}

func TestConcurrentInstanceReuse(t *testing.T) {
	r := newRuntime(t, testLimits())
	m := mustCompile(t, r, statefulModule(false).Encode())
	want := map[byte]mergeResult{}
	for key := range byte(64) {
		want[key] = mergeKey(m, key)
	}
	var wg sync.WaitGroup
	for g := range byte(8) {
		wg.Go(func() {
			for i := range byte(100) {
				key := (i*7 + g*11) % 64
				if got := mergeKey(m, key); !reflect.DeepEqual(got, want[key]) {
					t.Errorf("key %b: got %+v, want %+v", key, got, want[key])
				}
			}
		})
	}
	wg.Wait()
}

// Canceling a merge at any moment must not close an instance that another merge has taken over.
func TestCancellationIsIsolated(t *testing.T) {
	r := newRuntime(t, testLimits())
	m := mustCompile(t, r, statefulModule(false).Encode())
	want := mergeKey(m, changeGlobal)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 200 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i%40)*time.Microsecond)
				req := twoSiblings()
				req.Key = []byte{changeMemory}
				if _, _, err := m.Merge(ctx, req, 100); err != nil && CodeOf(err) != CodeCanceled {
					t.Error(err)
				}
				cancel()
				if got := mergeKey(m, changeGlobal); !reflect.DeepEqual(got, want) {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
		})
	}
	wg.Wait()
}

func TestGrownMemoryIsReleased(t *testing.T) {
	grow := func(pages int64) wasm.Module {
		return resolverModule(frame.AppendResponse(nil, Response{Status: StatusDeleted}),
			slices.Concat(wasm.I32(pages), ops(wasm.OpMemoryGrow, 0, 0x1a), wasm.I64(16<<32|12)))
	}
	r := newRuntime(t, testLimits())
	for _, c := range []struct {
		name     string
		a        wasm.Module
		idle     int
		maxBytes uint64
	}{
		{"small growth", grow(2), 1, memory.MaxSpareBytes},
		{"large growth", grow(500), 1, 2 * pageBytes},
		{"to the limit", grow(1023), 0, 0},
	} {
		m := mustCompile(t, r, c.a.Encode())
		for range 3 {
			if _, o, err := m.Merge(t.Context(), twoSiblings(), 100); err != nil || o.MemoryBytes <= pageBytes {
				t.Fatalf("%s: %+v, %v", c.name, o, err)
			}
		}
		if n, b := r.Idle(); n != c.idle || b > c.maxBytes {
			t.Errorf("%s: %d instances of %d bytes", c.name, n, b)
		}
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if n, b := r.Idle(); n != 0 || b != 0 {
			t.Errorf("%s: %d instances of %d bytes after closing", c.name, n, b)
		}
	}
}

func TestIdleInstancesAreBounded(t *testing.T) {
	one := newRuntime(t, testLimits())
	mergeKey(mustCompile(t, one, statefulModule(false).Encode()), 0)
	_, size := one.Idle()
	if size < instanceBytes {
		t.Fatalf("instance size = %d, want at least %d", size, instanceBytes)
	}
	maxBytes := 3*size + size/2
	r, err := New(Options{Limits: testLimits(), IdleBytes: maxBytes, IdleTime: time.Hour})
	assert.OK(t, err)
	for i := range 6 {
		m := mustCompile(t, r, statefulModule(false).Encode())
		mergeKey(m, 0)
		if n, b := r.Idle(); n != min(i+1, 3) || b > maxBytes {
			t.Errorf("after %d modules: %d idle, %d bytes", i+1, n, b)
		}
	}
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if n, b := r.Idle(); n != 0 || b != 0 {
		t.Errorf("%d instances of %d bytes after closing", n, b)
	}
}

func TestIdleInstancesExpire(t *testing.T) {
	r, err := New(Options{Limits: testLimits(), IdleTime: 5 * time.Millisecond})
	assert.OK(t, err)
	defer func() {
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	m := mustCompile(t, r, statefulModule(false).Encode())
	for range 2 {
		want := mergeKey(m, changeMemory)
		waitFor(t, "no idle instance", func() bool { n, _ := r.Idle(); return n == 0 })
		if got := mergeKey(m, changeMemory); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func waitFor(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !cond(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// Loading, using and closing many resolver versions must not leak.
func TestReplacingModulesDoesNotLeak(t *testing.T) {
	r := newRuntime(t, testLimits())
	swap := func(n int) {
		for i := range n {
			a := statefulModule(i%2 == 0)
			a.Exports = append(a.Exports, wasm.ExportFunc("version", 0))
			m := mustCompile(t, r, a.Encode())
			mergeKey(m, growMemory)
			mergeKey(m, endWithTrap)
			mergeKey(m, 0)
			assert.OK(t, m.Close(t.Context()))
		}
	}
	swap(10)
	heap0, goroutines, mappings := heapBytes(), runtime.NumGoroutine(), executableMappings(t)
	swap(100)
	// The engine unmaps machine code after a garbage collection, which heapBytes triggers.
	waitFor(t, "heap, goroutines and executable mappings to be released", func() bool {
		return heapBytes() < heap0+1<<20 && runtime.NumGoroutine() <= goroutines && executableMappings(t) <= mappings+2
	})
}

func TestCloseDuringMerge(t *testing.T) {
	r := newRuntime(t, testLimits())
	var wg sync.WaitGroup
	for range 10 {
		m := mustCompile(t, r, statefulModule(false).Encode())
		for range 4 {
			wg.Go(func() {
				for range 20 {
					if got := mergeKey(m, 0); got.code != "" && got.code != CodeClosed {
						t.Errorf("got %+v", got)
					}
				}
			})
		}
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	wg.Wait()
	if n, b := r.Idle(); n != 0 || b != 0 {
		t.Errorf("%d idle instances of %d bytes, want none", n, b)
	}
}

// configurableModule responds with the first four bytes of its configuration, and rejects a
// configuration in which they are zero. It adds them to the response, so configuring an instance
// twice changes the result.
func configurableModule() wasm.Module {
	const at = 52
	a := resolverModule(nil, wasm.I64(at<<32|(12+4)),
		wasm.Func{Params: "ii", Results: "i", Code: slices.Concat(
			wasm.I32(at+12), wasm.I32(at+12), ops(0x28, 2, 0, 0x20, 0, 0x28, 2, 0, 0x6a, 0x36, 2, 0),
			ops(0x20, 0, 0x28, 2, 0, 0x45))})
	a.Exports = append(a.Exports, wasm.ExportFunc(exportConfigure, 2))
	head := binary.LittleEndian.AppendUint32(make([]byte, 8), 4)
	a.Data = [][]byte{wasm.ActiveData(at, head)}
	return a
}

func TestConfiguration(t *testing.T) {
	r := newRuntime(t, testLimits())
	module := configurableModule().Encode()
	for _, config := range []string{"abcd", "wxyz", ""} {
		m, err := r.Load(t.Context(), module, []byte(config))
		assert.OK(t, err)
		if m.SHA256() != Identity(module, []byte(config)) {
			t.Error("SHA256() differs from Identity(module, config)")
		}
		want := append([]byte(config), make([]byte, 4-len(config))...)
		for range 3 {
			if got := mergeKey(m, 0); got.code != "" || !bytes.Equal(got.resp.Payload, want) {
				t.Errorf("configured with %q: %+v", config, got)
			}
		}
	}
	for _, c := range []struct {
		module []byte
		config string
		want   Code
	}{
		{module, "\x00\x00\x00\x00", CodeConfig},
		{statefulModule(false).Encode(), "abcd", CodeMissingExport},
		{printingModule("{}").Encode(), "abcd", CodeMissingExport},
		{module, string(make([]byte, 17<<20)), CodeTooLarge},
		{module, string(make([]byte, 1<<20)), CodeInvalidOutput}, // does not fit in the module's memory
	} {
		if _, err := r.Load(t.Context(), c.module, []byte(c.config)); CodeOf(err) != c.want {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
