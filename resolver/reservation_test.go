package resolver

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// pagePerByteModule grows its memory by one page for each byte of the request, one page at a time. It selects
// the first sibling, or traps if memory.grow fails.
func pagePerByteModule() []byte {
	const opSub, opEqual = 0x6b, 0x46
	response := frame.AppendResponse(nil, Response{Status: StatusSelect})
	grow := slices.Concat(wasm.I32(1), ops(wasm.OpMemoryGrow, 0), wasm.I32(-1), ops(opEqual, wasm.OpIf, wasm.NoResult, wasm.OpUnreachable, wasm.OpEnd))
	countDown := slices.Concat(wasm.Get(1), wasm.I32(1), ops(opSub), wasm.Tee(1), ops(wasm.OpBrIf, 0))
	a := resolverModule(response, slices.Concat(wasm.Loop(grow, countDown), wasm.I64(16<<32|int64(len(response)))))
	a.Memory = wasm.Pages(1)
	return a.Encode()
}

// requestFor returns a request for which pagePerByteModule adds the given amount of memory.
func requestFor(mib int) Request {
	req := twoSiblings()
	req.Siblings[0].Value = nil
	req.Siblings[0].Value = make([]byte, mib<<20/pageBytes-frame.RequestSize(req))
	return req
}

// loadGrowing loads pagePerByteModule in a runtime of 64 processors, and initializes it.
func loadGrowing(t *testing.T, mergeMiB uint64) *Module {
	t.Helper()
	r, err := New(Options{Limits: testLimits(), Parallel: 64, MergeBytes: mergeMiB << 20, Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	assert.OK(t, err)
	t.Cleanup(func() { assert.OK(t, r.Close(context.Background())) })
	m := mustCompile(t, r, pagePerByteModule())
	_, _, err = m.Merge(t.Context(), requestFor(5), 0)
	assert.OK(t, err)
	return m
}

// Merges that together need many times the memory all finish, with the results and the fuel of an idle node.
func TestMergesDoNotDependOnLoad(t *testing.T) {
	unlimited, limited := loadGrowing(t, 0), loadGrowing(t, 64)
	var wg sync.WaitGroup
	for i := range 64 {
		req := requestFor(5 + i) // the last five exceed Limits.MemoryBytes
		req.Keyspace = []string{"k1", "k2", "k3"}[i%3]
		_, want, wantErr := unlimited.Merge(t.Context(), req, 0)
		wg.Go(func() {
			for range 10 {
				_, got, err := limited.Merge(t.Context(), req, 0)
				if CodeOf(err) != CodeOf(wantErr) || got.Fuel != want.Fuel || got.MemoryBytes != want.MemoryBytes {
					t.Errorf("%d MiB: got %+v, %v; want %+v, %v", 5+i, got, err, want, wantErr)
				}
			}
		})
	}
	wg.Wait()
	if held, waiting := limited.runtime.mergeMemory.Load(); held != 0 || waiting != 0 {
		t.Errorf("%d bytes are still reserved, and %d merges wait", held, waiting)
	}
}

// While memory is short, a merge that fits runs. One that does not fit waits without holding any.
func TestMergeWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := loadGrowing(t, 64)
		memory := m.runtime.mergeMemory
		others, err := memory.Acquire(t.Context(), fair.UserOf(t.Context(), twoSiblings().Keyspace), 54<<20)
		assert.OK(t, err)
		_, _, err = m.Merge(t.Context(), requestFor(8), 0)
		assert.OK(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := m.Merge(ctx, requestFor(20), 0); CodeOf(err) != CodeCanceled {
			t.Errorf("a merge whose caller gives up: got %v, want %v", err, CodeCanceled)
		}

		result := make(chan error)
		go func() {
			_, _, err := m.Merge(t.Context(), requestFor(20), 0)
			result <- err
		}()
		time.Sleep(2 * testLimits().Timeout) // the wait does not count toward it
		if held, waiting := memory.Load(); held != others.Size() || waiting != 1 {
			t.Errorf("%d bytes are reserved and %d merges wait, want %d and 1", held, waiting, others.Size())
		}
		others.Release()
		assert.OK(t, <-result)
	})
}

func TestMergeThatCanNeverFit(t *testing.T) {
	m := loadGrowing(t, 16)
	_, _, err := m.Merge(t.Context(), requestFor(15), 0)
	assert.OK(t, err)
	_, _, err = m.Merge(t.Context(), requestFor(17), 0)
	if CodeOf(err) != CodeUnavailable || !strings.Contains(err.Error(), "16 MiB that the node's memory limit leaves") {
		t.Errorf("got %v, want an error that names the limit", err)
	}
}

func TestLoadedBytes(t *testing.T) {
	m := loadGrowing(t, 0)
	if got := m.runtime.LoadedBytes(); got < int64(len(pagePerByteModule())) {
		t.Errorf("a loaded module takes %d bytes", got)
	}
	assert.OK(t, m.Close(t.Context()))
	if got := m.runtime.LoadedBytes(); got != 0 {
		t.Errorf("a closed module takes %d bytes", got)
	}
}
