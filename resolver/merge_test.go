package resolver

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
	"dynamo/resolver/sandbox/wasi"
)

// testLimits returns the default limits with a timeout that no merge reaches, so that only fuel
// stops a module, however slow the machine is.
func testLimits() Limits {
	l := DefaultLimits()
	l.Timeout = time.Hour
	return l
}

func newRuntime(t testing.TB, l Limits) *Runtime {
	t.Helper()
	return newCachedRuntime(t, l, "")
}

func newCachedRuntime(t testing.TB, l Limits, dir string) *Runtime {
	t.Helper()
	r, err := New(Options{Limits: l, Now: time.Now, Logger: slog.New(slog.DiscardHandler), CacheDir: dir})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

func mustCompile(t testing.TB, r *Runtime, module []byte) *Module {
	t.Helper()
	m, err := r.Load(t.Context(), module, nil)
	assert.OK(t, err)
	return m
}

func twoSiblings() Request {
	return Request{Keyspace: "ks", Key: []byte("k"), Siblings: []Sibling{
		{Value: []byte("a"), ContentType: "text/a", TimeMs: 7},
		{Value: []byte("b"), ContentType: "text/b", TimeMs: 5},
	}}
}

// loopingStartModule loops in the start section, before the host has called anything.
func loopingStartModule() wasm.Module {
	a := resolverModule(nil, trapOp, wasm.Func{Code: infiniteLoop})
	a.Start = 2
	return a
}

// growingModule grows its memory until memory.grow fails, then returns StatusDeleted.
func growingModule() wasm.Module {
	grow := slices.Concat(wasm.I32(16), ops(wasm.OpMemoryGrow, 0), wasm.I32(-1), ops(0x47, wasm.OpBrIf, 0))
	deleted := frame.AppendResponse(nil, Response{Status: StatusDeleted})
	return resolverModule(deleted, slices.Concat(ops(wasm.OpLoop, 0x40), grow, ops(wasm.OpEnd), wasm.I64(16<<32|int64(len(deleted)))))
}

func TestMemoryIsBounded(t *testing.T) {
	l := testLimits()
	l.MemoryBytes = 8 << 20
	r := newRuntime(t, l)
	m := mustCompile(t, r, growingModule().Encode())
	got, outcome, err := m.Merge(t.Context(), twoSiblings(), 100)
	if err != nil || got.Status != StatusDeleted {
		t.Fatalf("got %+v, %v", got, err)
	}
	if outcome.MemoryBytes > l.MemoryBytes || outcome.MemoryBytes < l.MemoryBytes/2 {
		t.Fatalf("grew to %d bytes, limit %d", outcome.MemoryBytes, l.MemoryBytes)
	}
	a := growingModule()
	a.Memory = slices.Concat([]byte{0}, wasm.Uint(200))
	if _, err := r.Load(t.Context(), a.Encode(), nil); CodeOf(err) != CodeMemory {
		t.Errorf("200 initial pages with a limit of 128: got %v, want %v", err, CodeMemory)
	}
	req := twoSiblings()
	req.Siblings[0].Value = make([]byte, 9<<20)
	if _, _, err := m.Merge(t.Context(), req, 100); CodeOf(err) != CodeMemory {
		t.Errorf("request larger than the memory limit: got %v, want %v", err, CodeMemory)
	}
}

func TestResponses(t *testing.T) {
	value := frame.AppendResponse(nil, Response{Payload: []byte("0123456789")})
	alloc := func(at int64) wasm.Module {
		a := resolverModule(value, nil)
		a.Funcs[0].Code = wasm.I32(at)
		return a
	}
	result := func(at, n uint32) wasm.Module {
		return resolverModule(value, wasm.I64(int64(uint64(at)<<32|uint64(n))))
	}
	responding := func(r Response) wasm.Module { return resolverModule(frame.AppendResponse(nil, r), nil) }
	r := newRuntime(t, testLimits())
	for _, c := range []struct {
		name   string
		module wasm.Module
		want   Code
		resp   Response
	}{
		{"value", responding(Response{ContentType: "x/y", Payload: []byte("v")}), "", Response{ContentType: "x/y", Payload: []byte("v")}},
		{"default content type", responding(Response{Payload: []byte("v")}), "", Response{ContentType: "text/a", Payload: []byte("v")}},
		{"empty value", responding(Response{}), "", Response{ContentType: "text/a", Payload: []byte{}}},
		{"deleted", responding(Response{Status: StatusDeleted}), "", Response{Status: StatusDeleted}},
		{"keep", responding(Response{Status: StatusKeep}), CodeKeep, Response{Status: StatusKeep}},
		{"error", responding(Response{Status: StatusError, Payload: []byte("no")}), CodeGuestError, Response{Status: StatusError, Payload: []byte("no")}},
		{"select", responding(Response{Status: StatusSelect, Index: 1}), "", Response{Status: StatusSelect, Index: 1}},
		{"select out of range", responding(Response{Status: StatusSelect, Index: 2}), CodeInvalidOutput, Response{}},
		{"unknown status", responding(Response{Status: 9}), CodeInvalidOutput, Response{}},
		{"oversize", responding(Response{Payload: make([]byte, 101)}), CodeOversize, Response{}},
		{"alloc returns 2^32-1", alloc(-1), CodeInvalidOutput, Response{}},
		{"alloc returns the last byte", alloc(pageBytes - 1), CodeInvalidOutput, Response{}},
		{"alloc returns the end of memory", alloc(pageBytes), CodeInvalidOutput, Response{}},
		{"result beyond memory", result(pageBytes-4, 22), CodeInvalidOutput, Response{}},
		{"result that wraps around", result(1<<32-4, 22), CodeInvalidOutput, Response{}},
		{"result of 4 GiB", result(16, 1<<32-1), CodeOversize, Response{}},
		{"empty result", result(16, 0), CodeInvalidOutput, Response{}},
	} {
		m := mustCompile(t, r, c.module.Encode())
		got, _, err := m.Merge(t.Context(), twoSiblings(), 100)
		if CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		if got.Status != c.resp.Status || got.ContentType != c.resp.ContentType ||
			!bytes.Equal(got.Payload, c.resp.Payload) || got.Index != c.resp.Index {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.resp)
		}
	}
}

func TestAncestorCannotBeSelected(t *testing.T) {
	r := newRuntime(t, testLimits())
	m := mustCompile(t, r, resolverModule(frame.AppendResponse(nil, Response{Status: StatusSelect}), nil).Encode())
	req := twoSiblings()
	req.Siblings[0].Ancestor = true
	if _, _, err := m.Merge(t.Context(), req, 100); CodeOf(err) != CodeInvalidOutput {
		t.Errorf("got %v, want %v", err, CodeInvalidOutput)
	}
}

// counterModule counts its calls in a global and in memory, and derives its status from the counts.
// Any status but StatusValue means that state survived a merge.
func counterModule() wasm.Module {
	count := slices.Concat(ops(wasm.OpGlobalGet, 0), wasm.I32(1), ops(0x6a, 0x24, 0)) // global 0 += 1
	store := slices.Concat(wasm.I32(16), ops(wasm.OpGlobalGet, 0), wasm.I32(16), ops(0x28, 2, 0, 0x6a), wasm.I32(1), ops(0x6b, 0x36, 2, 0))
	value := frame.AppendResponse(nil, Response{Payload: []byte("v")})
	a := resolverModule(value, slices.Concat(count, store, wasm.I64(16<<32|int64(len(value)))))
	a.Globals = [][]byte{slices.Concat([]byte{0x7f, 1}, wasm.I32(0), []byte{wasm.OpEnd})}
	return a
}

func TestStateIsResetBetweenMerges(t *testing.T) {
	r := newRuntime(t, testLimits())
	m := mustCompile(t, r, counterModule().Encode())
	for range 3 {
		if got, _, err := m.Merge(t.Context(), twoSiblings(), 100); err != nil || got.Status != StatusValue {
			t.Fatalf("got %+v, %v", got, err)
		}
	}
}

func TestConcurrentMerges(t *testing.T) {
	r := newRuntime(t, testLimits())
	m := mustCompile(t, r, counterModule().Encode())
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for range 20 {
				if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func TestFailedMergesDoNotLeak(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	l := testLimits()
	l.Timeout = 5 * time.Millisecond
	r := newRuntime(t, l)
	bad := []*Module{
		mustCompile(t, r, resolverModule(nil, trapOp).Encode()),
		mustCompile(t, r, resolverModule(nil, slices.Concat(infiniteLoop, wasm.I64(0))).Encode()),
		mustCompile(t, r, loopingStartModule().Encode()),
	}
	rounds := func(n int) {
		for i := range n {
			if _, _, err := bad[i%len(bad)].Merge(t.Context(), twoSiblings(), 100); err == nil {
				t.Fatal("a bad module succeeded")
			}
		}
	}
	rounds(30)
	memory, goroutines := heapBytes(), runtime.NumGoroutine()
	rounds(300)
	deadline := time.Now().Add(time.Minute)
	for heapBytes() > memory+2<<20 || runtime.NumGoroutine() > goroutines {
		if time.Now().After(deadline) {
			t.Fatalf("heap %d -> %d bytes, goroutines %d -> %d", memory, heapBytes(), goroutines, runtime.NumGoroutine())
		}
		runtime.Gosched()
	}
}

func heapBytes() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestCancellation(t *testing.T) {
	l := testLimits()
	l.Fuel = math.MaxInt64
	r := newRuntime(t, l)
	m := mustCompile(t, r, resolverModule(nil, slices.Concat(infiniteLoop, wasm.I64(0))).Encode())
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, _, err := m.Merge(ctx, twoSiblings(), 100)
	if CodeOf(err) != CodeCanceled || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestClosed(t *testing.T) {
	r := newRuntime(t, testLimits())
	module := resolverModule(frame.AppendResponse(nil, Response{}), nil).Encode()
	one, two := mustCompile(t, r, module), mustCompile(t, r, module)
	for range 2 {
		assert.OK(t, one.Close(t.Context()))
	}
	if _, _, err := one.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeClosed {
		t.Errorf("closed module: got %v, want %v", err, CodeClosed)
	}
	if _, _, err := two.Merge(t.Context(), twoSiblings(), 100); err != nil {
		t.Errorf("closing a module broke another with the same code: %v", err)
	}
	assert.OK(t, r.Close(t.Context()))
	if _, _, err := two.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeClosed {
		t.Errorf("closed runtime: got %v, want %v", err, CodeClosed)
	}
	if _, err := r.Load(t.Context(), module, nil); CodeOf(err) != CodeClosed {
		t.Errorf("compile on a closed runtime: got %v, want %v", err, CodeClosed)
	}
}

func TestLogIsTruncated(t *testing.T) {
	var out bytes.Buffer
	r, err := New(Options{Limits: testLimits(), Logger: slog.New(slog.NewTextHandler(&out, nil))})
	assert.OK(t, err)
	a := resolverModule(nil, nil)
	a = a.WithImports(wasm.Import{Module: "dynamo", Name: "log", Params: "ii"})
	a.Funcs[1].Code = slices.Concat(wasm.I32(16), wasm.I32(60_000), wasm.Call(0), wasm.I32(-1), wasm.I32(9), wasm.Call(0), trapOp)
	a = a.WithData(16, bytes.Repeat([]byte("x"), 9000))
	m := mustCompile(t, r, a.Encode())
	if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeTrap {
		t.Errorf("got %v, want %v", err, CodeTrap)
	}
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if n := strings.Count(out.String(), "x"); n < wasi.MaxLogBytes-200 || n > wasi.MaxLogBytes+200 {
		t.Errorf("logged %d bytes, want about %d", n, wasi.MaxLogBytes)
	}
}
