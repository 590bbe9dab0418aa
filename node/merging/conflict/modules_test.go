package conflict

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver"
)

// verdicts is an in-memory resolver.Verdicts with one verdict for all modules.
type verdicts struct {
	mu struct {
		sync.Mutex
		verdict string
	}
}

func (v *verdicts) Get([32]byte) (string, bool, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.verdict, v.mu.verdict != "", nil
}

func (v *verdicts) Put(_ [32]byte, verdict string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.verdict = verdict
	return nil
}

// A module that failed its trial compilation is only retried after a new upload. A missing compiler
// process does not count against the module.
func TestRetry(t *testing.T) {
	module, err := os.ReadFile("../../../plugins/wasm/cart.wasm")
	assert.OK(t, err)
	sha, now := sha256.Sum256(module), time.UnixMilli(1)
	known := &verdicts{}
	known.mu.verdict = "too slow"
	log := slog.New(slog.DiscardHandler)
	rt, err := resolver.New(resolver.Options{Logger: log, Verdicts: known, Trial: &resolver.Trial{Command: []string{"/nonexistent"}}})
	assert.OK(t, err)
	s := New(Options{
		Runtime: rt, Logger: log, Now: func() time.Time { return now },
		Fetch: func(context.Context, [32]byte) ([]byte, error) { return module, nil },
	})
	defer func() {
		if err := errors.Join(s.Close(context.Background()), rt.Close(context.Background())); err != nil {
			t.Error(err)
		}
	}()
	want := func(what string, code resolver.Code) {
		t.Helper()
		if _, err := s.Load(t.Context(), sha); resolver.CodeOf(err) != code {
			t.Errorf("%s: got %v, want %s", what, err, code)
		}
	}
	want("failed before", resolver.CodeCompile)
	now = now.Add(time.Hour)
	want("an hour later", resolver.CodeCompile)
	assert.OK(t, s.Retry(sha))
	want("after retry", resolver.CodeUnavailable)
	if verdict, ok, _ := known.Get(sha); ok {
		t.Errorf("got stored verdict %q, want none", verdict)
	}
	known.mu.verdict = "too slow" // takes effect only when the module is reloaded
	want("at once", resolver.CodeUnavailable)
	now = now.Add(refetchAfter + time.Millisecond)
	want("somewhat later", resolver.CodeCompile)
}

// slowStartModule returns a module whose configure function never returns.
func slowStartModule() []byte {
	configure := wasm.Func{Params: "ii", Results: "i", Code: slices.Concat(wasm.Forever(), wasm.I32(0))}
	return wasm.Resolver(16, []byte{wasm.OpUnreachable}).WithExport("dynamo_configure_v1", configure).Encode()
}

// A module whose initialization timed out is retried later, unlike one that fails to compile.
func TestSlowStartIsRetried(t *testing.T) {
	f := newFixtureOf(t, trappingModule(), resolver.Limits{
		MemoryBytes: 1 << 20, ModuleBytes: 1 << 20, OutputBytes: 1 << 20, Timeout: 10 * time.Millisecond, CallDepth: 100, Fuel: 1 << 40,
	})
	f.add(slowStartModule())
	f.add([]byte("config"))
	id := f.add(resolver.Manifest(slowStartModule(), []byte("config")))
	load := func() *loaded {
		t.Helper()
		if _, err := f.Load(t.Context(), id); resolver.CodeOf(err) != resolver.CodeTimeout {
			t.Fatalf("unexpected error: %v", err)
		}
		f.modules.mu.Lock()
		defer f.modules.mu.Unlock()
		return f.modules.mu.byID[id]
	}
	first := load()
	f.now = f.now.Add(restartAfter)
	if load() != first {
		t.Error("the load was retried before restartAfter had passed")
	}
	f.now = f.now.Add(time.Millisecond)
	if load() == first {
		t.Error("the load was not retried")
	}
}
