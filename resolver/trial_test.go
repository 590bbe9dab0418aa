package resolver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
)

// memVerdicts implements Verdicts in memory.
type memVerdicts struct {
	mu struct {
		sync.Mutex
		reasons map[[32]byte]string
		err     error
	}
}

func (f *memVerdicts) Get(sha [32]byte) (string, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reason, ok := f.mu.reasons[sha]
	return reason, ok, f.mu.err
}

func (f *memVerdicts) Put(sha [32]byte, reason string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.reasons == nil {
		f.mu.reasons = map[[32]byte]string{}
	}
	f.mu.reasons[sha] = reason
	if reason == "" {
		delete(f.mu.reasons, sha)
	}
	return nil
}

func (f *memVerdicts) numFailed() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for _, v := range f.mu.reasons {
		if v != verdictPassed {
			n++
		}
	}
	return n
}

// childCommand returns the command that runs this test binary as a trial process. See TestMain.
func childCommand(t *testing.T) []string {
	t.Helper()
	exe, err := os.Executable()
	assert.OK(t, err)
	return []string{exe, "trial"}
}

// childInput returns the input of the child. With the argument "spin", the child burns CPU time
// after reading the module, so that it reaches its limit on a machine of any speed.
func childInput() io.Reader {
	if os.Args[len(os.Args)-1] == "spin" {
		return io.MultiReader(os.Stdin, emptyReader{})
	}
	return os.Stdin
}

// emptyReader returns neither data nor an error, which keeps io.ReadAll in a busy loop.
type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, nil }

func trialRuntime(t *testing.T, trial Trial, verdicts Verdicts, dir string) *Runtime {
	t.Helper()
	r, err := New(Options{Limits: testLimits(), Trial: &trial, Verdicts: verdicts, CacheDir: dir})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

func TestTrialPasses(t *testing.T) {
	dir, module := t.TempDir(), statefulModule(false).Encode()
	for _, dir := range []string{"", dir} {
		verdicts := &memVerdicts{}
		m := mustCompile(t, trialRuntime(t, Trial{Command: childCommand(t)}, verdicts, dir), module)
		if got := mergeKey(m, 0); got.code != "" {
			t.Errorf("got %+v", got)
		}
		if verdicts.numFailed() != 0 {
			t.Error("a module that passed was recorded as failed")
		}
		// After a restart, it is compiled even if no child can start.
		mustCompile(t, trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, verdicts, ""), module)
	}
	// Nor is one needed if the machine code is cached.
	mustCompile(t, trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, &memVerdicts{}, dir), module)
}

// slowToCompileModule passes Check but takes seconds to compile, because each br_if starts a basic
// block.
func slowToCompileModule() []byte {
	a := resolverModule(nil, nil)
	for range 5 {
		a.Funcs = append(a.Funcs, wasm.Func{Code: bytes.Repeat(append(wasm.I32(0), wasm.OpBrIf, 0), 8000)})
	}
	return a.Encode()
}

func TestTrialFails(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("memory is limited on Linux only")
	}
	module := slowToCompileModule()
	for _, c := range []struct {
		name    string
		trial   Trial
		wantErr string
	}{
		// The limit is reached either in the Go runtime, which dies, or where machine code is mapped.
		{"memory", Trial{Command: childCommand(t), MemoryBytes: 80 << 20}, "died|cannot allocate memory"},
		{"CPU time", Trial{Command: append(childCommand(t), "spin"), CPU: time.Second}, "CPU time limit exceeded"},
	} {
		verdicts := &memVerdicts{}
		r := trialRuntime(t, c.trial, verdicts, "")
		_, err := r.Load(t.Context(), module, nil)
		if CodeOf(err) != CodeCompile || !regexp.MustCompile(c.wantErr).MatchString(err.Error()) || verdicts.numFailed() != 1 {
			t.Fatalf("%s: got %v, %d failures recorded", c.name, err, verdicts.numFailed())
		}
		t.Logf("%s: %v", c.name, err)
		// After a restart, no child is started for it.
		again := trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, verdicts, "")
		if _, err := again.Load(t.Context(), module, nil); CodeOf(err) != CodeCompile || !strings.Contains(err.Error(), "failed before") {
			t.Errorf("%s: got %v", c.name, err)
		}
		if err := again.Retry(Identity(module, nil)); err != nil || verdicts.numFailed() != 0 {
			t.Errorf("%s: %v, %d failures recorded", c.name, err, verdicts.numFailed())
		}
	}
}

// A failure that the module did not cause is not stored.
func TestTrialEnvironmentFailures(t *testing.T) {
	module := statefulModule(false).Encode()
	verdicts := &memVerdicts{}
	for name, command := range map[string][]string{
		"missing program": {"/nonexistent"},
		"wrong program":   {childCommand(t)[0], "-test.run=^$"},
		"exit at startup": {childCommand(t)[0], "-test.nonsense"},
		"killed":          {"sh", "-c", "echo ready; kill -KILL $$"},
		"terminated":      {"sh", "-c", "echo ready; kill -TERM $$"},
		"quit":            {"sh", "-c", "echo ready; echo SIGQUIT: quit >&2; exit 2"},
	} {
		if _, err := trialRuntime(t, Trial{Command: command}, verdicts, "").Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
			t.Errorf("%s: got %v, want %v", name, err, CodeUnavailable)
		}
	}
	stalled := Trial{Command: []string{"sh", "-c", "echo ready; kill -STOP $$"}, Wall: 200 * time.Millisecond}
	if _, err := trialRuntime(t, stalled, verdicts, "").Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
		t.Errorf("stalled: got %v, want %v", err, CodeUnavailable)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := trialRuntime(t, Trial{Command: childCommand(t)}, verdicts, "")
	if _, err := r.Load(ctx, module, nil); CodeOf(err) != CodeCanceled {
		t.Errorf("got %v, want %v", err, CodeCanceled)
	}
	verdicts.mu.err = errors.New("injected disk error")
	if _, err := r.Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
		t.Errorf("got %v, want %v", err, CodeUnavailable)
	}
	if verdicts.numFailed() != 0 {
		t.Error("the module was recorded as failed")
	}
}

// A child gets a part of the memory that the container has left. If it dies of that, the module is not
// at fault.
func TestTrialFitsContainer(t *testing.T) {
	module := statefulModule(false).Encode()
	verdicts := &memVerdicts{}
	for free, want := range map[int64]string{1 << 30: "768 MiB", 100 << 20: "256 MiB"} {
		freeBytes := func() int64 { return free }
		dying := Trial{Command: []string{"sh", "-c", "echo ready; echo fatal error: out of memory >&2; exit 2"}, FreeBytes: freeBytes}
		_, err := trialRuntime(t, dying, verdicts, "").Load(t.Context(), module, nil)
		if CodeOf(err) != CodeUnavailable || !strings.Contains(err.Error(), want) || verdicts.numFailed() > 0 {
			t.Errorf("%d bytes free: got %v, want a temporary failure under a limit of %s", free, err, want)
		}
	}
	for _, free := range []int64{0, 1 << 40} {
		trial := Trial{}.withDefaults()
		if got := trial.affordableBytes(free); got != trial.MemoryBytes {
			t.Errorf("%d bytes free: the limit is %d, want the default", free, got)
		}
	}
}

// The node makes room before a child starts. If the container fills up nevertheless, the child is stopped.
func TestTrialStopsBeforeContainerIsFull(t *testing.T) {
	var lent, checks atomic.Int64
	trial := Trial{
		Command: []string{"sh", "-c", "echo ready; kill -STOP $$"},
		MakeRoom: func(bytes int64) func() {
			lent.Add(bytes)
			return func() { lent.Add(-bytes) }
		},
		FreeBytes: func() int64 {
			if lent.Load() == 0 {
				t.Error("the free memory was measured without making room")
			}
			return max(110-10*checks.Add(1), 1) << 20
		},
	}
	verdicts := &memVerdicts{}
	_, err := trialRuntime(t, trial, verdicts, "").Load(t.Context(), statefulModule(false).Encode(), nil)
	const want = "more than the 100 MiB that are left of the container's memory limit"
	if CodeOf(err) != CodeUnavailable || !strings.Contains(err.Error(), want) || verdicts.numFailed() > 0 {
		t.Errorf("got %v, want a temporary failure with %q", err, want)
	}
	if lent.Load() != 0 {
		t.Errorf("%d bytes were not returned", lent.Load())
	}
}

func TestTrialRejectsMalformedInput(t *testing.T) {
	for name, in := range map[string]string{
		"empty": "", "truncated length": "\x00\x00", "huge header": "\xff\xff\xff\xff", "no header": "\x00\x00\x00\x02",
		"not JSON": "\x00\x00\x00\x02ab", "other version": "\x00\x00\x00\x0d" + `{"version":2}`,
	} {
		var out bytes.Buffer
		if err := TrialMain(t.Context(), strings.NewReader(in), &out); err == nil || out.Len() > 0 {
			t.Errorf("%s: %v, %q", name, err, out.String())
		}
	}
}
