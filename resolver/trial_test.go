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
	"testing"
	"time"
)

// failures is a Verdicts in memory.
type failures struct {
	mu struct {
		sync.Mutex
		reasons map[[32]byte]string
		err     error
	}
}

func (f *failures) Get(sha [32]byte) (string, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reason, ok := f.mu.reasons[sha]
	return reason, ok, f.mu.err
}

func (f *failures) Put(sha [32]byte, reason string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.reasons == nil {
		f.mu.reasons = map[[32]byte]string{}
	}
	if f.mu.reasons[sha] = reason; reason == "" {
		delete(f.mu.reasons, sha)
	}
	return nil
}

func (f *failures) known() int {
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

// child is this test binary: see TestMain.
func child(t *testing.T) []string {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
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

func trialRuntime(t *testing.T, trial Trial, failed Verdicts, dir string) *Runtime {
	t.Helper()
	r, err := New(Options{Limits: testLimits(), Trial: &trial, Verdicts: failed, CacheDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

func TestTrialPasses(t *testing.T) {
	dir, module := t.TempDir(), statefulModule(false).build()
	for _, dir := range []string{"", dir} {
		failed := &failures{}
		m := mustCompile(t, trialRuntime(t, Trial{Command: child(t)}, failed, dir), module)
		if got := mergeKey(m, 0); got.code != "" {
			t.Errorf("%+v", got)
		}
		if failed.known() != 0 {
			t.Error("a module that passed is remembered as failed")
		}
		// After a restart, no child is needed.
		mustCompile(t, trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, failed, ""), module)
	}
	// Nor is one needed if the machine code is cached.
	mustCompile(t, trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, &failures{}, dir), module)
}

// heavy is within the limits of Check, but takes the compiler seconds: each `i32.const br_if` begins a basic
// block.
func heavy() []byte {
	a := resolverModule(nil, nil)
	for range 5 {
		a.f = append(a.f, fn{code: bytes.Repeat(append(i32(0), opBrIf, 0), 8000)})
	}
	return a.build()
}

func TestTrialFails(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("memory is limited on Linux only")
	}
	module := heavy()
	for _, c := range []struct {
		name  string
		trial Trial
		says  string
	}{
		// The limit is reached either in the Go runtime, which dies, or where machine code is mapped.
		{"memory", Trial{Command: child(t), MemoryBytes: 80 << 20}, "died|cannot allocate memory"},
		{"processor time", Trial{Command: append(child(t), "spin"), CPU: time.Second}, "CPU time limit exceeded"},
	} {
		failed := &failures{}
		r := trialRuntime(t, c.trial, failed, "")
		_, err := r.Load(t.Context(), module, nil)
		if CodeOf(err) != CodeCompile || !regexp.MustCompile(c.says).MatchString(err.Error()) || failed.known() != 1 {
			t.Fatalf("%s: got %v, %d remembered", c.name, err, failed.known())
		}
		t.Logf("%s: %v", c.name, err)
		// After a restart, no child is started for it.
		again := trialRuntime(t, Trial{Command: []string{"/nonexistent"}}, failed, "")
		if _, err := again.Load(t.Context(), module, nil); CodeOf(err) != CodeCompile || !strings.Contains(err.Error(), "failed before") {
			t.Errorf("%s: got %v", c.name, err)
		}
		if err := again.Retry(Identity(module, nil)); err != nil || failed.known() != 0 {
			t.Errorf("%s: %v, %d remembered", c.name, err, failed.known())
		}
	}
}

// A failure that the module did not cause is not stored.
func TestTrialThatIsNotTheModulesFault(t *testing.T) {
	module := statefulModule(false).build()
	failed := &failures{}
	for name, command := range map[string][]string{
		"no program":      {"/nonexistent"},
		"another program": {child(t)[0], "-test.run=^$"},
		"one that dies":   {child(t)[0], "-test.nonsense"},
		"killed":          {"sh", "-c", "echo ready; kill -KILL $$"},
		"terminated":      {"sh", "-c", "echo ready; kill -TERM $$"},
		"quit":            {"sh", "-c", "echo ready; echo SIGQUIT: quit >&2; exit 2"},
	} {
		if _, err := trialRuntime(t, Trial{Command: command}, failed, "").Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
			t.Errorf("%s: got %v", name, err)
		}
	}
	stalled := Trial{Command: []string{"sh", "-c", "echo ready; kill -STOP $$"}, Wall: 200 * time.Millisecond}
	if _, err := trialRuntime(t, stalled, failed, "").Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
		t.Errorf("stalled: got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := trialRuntime(t, Trial{Command: child(t)}, failed, "")
	if _, err := r.Load(ctx, module, nil); CodeOf(err) != CodeCanceled {
		t.Errorf("got %v", err)
	}
	failed.mu.err = errors.New("the disk is gone")
	if _, err := r.Load(t.Context(), module, nil); CodeOf(err) != CodeUnavailable {
		t.Errorf("got %v", err)
	}
	if failed.known() != 0 {
		t.Error("remembered as failed")
	}
}

func TestTrialRefusesNonsense(t *testing.T) {
	for name, in := range map[string]string{
		"nothing": "", "half a length": "\x00\x00", "huge header": "\xff\xff\xff\xff", "no header": "\x00\x00\x00\x02",
		"not JSON": "\x00\x00\x00\x02ab", "other version": "\x00\x00\x00\x0d" + `{"version":2}`,
	} {
		var out bytes.Buffer
		if err := TrialMain(t.Context(), strings.NewReader(in), &out); err == nil || out.Len() > 0 {
			t.Errorf("%s: %v, %q", name, err, out.String())
		}
	}
}
