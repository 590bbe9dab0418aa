//go:build !race

// Under the race detector these tests would take minutes, and their memory limits would not hold.

package resolver

import (
	"bytes"
	"math"
	"reflect"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver/sandbox/frame"
	"dynamo/resolver/sandbox/hostile"
	"dynamo/tests/cputime"
)

const (
	// maxOverrun is the CPU time that an attack may use beyond its timeout, in the best of bestOf runs.
	maxOverrun = 5 * time.Millisecond
	bestOf     = 20
	// maxPeakBytes allows for a 64 MiB stack, the 32 MiB stack that it is copied from, the module's
	// memory, and garbage from the previous merge.
	maxPeakBytes = 128 << 20
)

func goodModule(t *testing.T, r *Runtime) *Module {
	t.Helper()
	return mustCompile(t, r, resolverModule(frame.AppendResponse(nil, Response{Payload: []byte("ok")}), nil).Encode())
}

func checkStillMerges(t *testing.T, good *Module) {
	t.Helper()
	var got Response
	var err error
	// Under a timeout of milliseconds, any merge can time out if its thread is descheduled.
	waitFor(t, "a merge within the timeout", func() bool {
		got, _, err = good.Merge(t.Context(), twoSiblings(), 100)
		return CodeOf(err) != CodeTimeout
	})
	if err != nil || string(got.Payload) != "ok" {
		t.Errorf("well-behaved module returned %+v, %v; want ok", got, err)
	}
}

// Each module must have its expected outcome, stay within the memory limit, leave later merges
// unaffected and leak nothing.
func TestHostileModules(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs every hostile module to its limit")
	}
	l := testLimits()
	l.Fuel = 10_000_000
	r, other := newRuntime(t, l), newRuntime(t, l)
	good := goodModule(t, r)
	checkStillMerges(t, good)
	for _, a := range hostile.States()[:1] { // warm up the engine's one-time allocations
		mergeTwice(t, other, a)
	}
	mappings, goroutines, reserved := executableMappings(t), runtime.NumGoroutine(), reservedBytes(t)
	for _, a := range hostile.Attacks() {
		t.Run(a.Name, func(t *testing.T) {
			peak := watchMemory(t)
			checkCPU := cputime.Limit(t, 5*time.Second)
			m, err := r.Load(t.Context(), a.Module, a.Config)
			if CodeOf(err) != Code(a.Refused) {
				t.Fatalf("got %v, want %q", err, a.Refused)
			}
			checkCPU("Load")
			if m != nil {
				peak = watchMemory(t) // nodes compile in a child process, so measure only the merges
				mergeAndCompare(t, m, other, a)
			}
			n := peak()
			t.Logf("%d MB of memory", n>>20)
			if n > maxPeakBytes {
				t.Errorf("%d MB of memory, limit %d", n>>20, maxPeakBytes>>20)
			}
			checkStillMerges(t, good)
		})
	}
	// The engine unmaps machine code in finalizers, some time after a garbage collection. The kernel
	// lists adjacent mappings as one, so the code that stays may now take more lines than before.
	waitFor(t, "executable mappings to be released", func() bool {
		debug.FreeOSMemory()
		return executableMappings(t) <= mappings+2
	})
	if n := reservedBytes(t); n > reserved+1<<30 { // about 100 modules each had three memories of up to 64 MiB
		t.Errorf("address space grew from %d MB to %d MB", reserved>>20, n>>20)
	}
	waitFor(t, "no leaked goroutines", func() bool { return runtime.NumGoroutine() <= goroutines })
}

// mergeAndCompare checks that results and fuel are the same across merges and across runtimes.
func mergeAndCompare(t *testing.T, m *Module, other *Runtime, a hostile.Attack) {
	t.Helper()
	checkCPU := cputime.Limit(t, 5*time.Second)
	first, outcome, err := m.Merge(t.Context(), twoSiblings(), 100)
	if CodeOf(err) != Code(a.Fails) {
		t.Errorf("got %v, want %q", err, a.Fails)
	}
	checkCPU("Merge")
	again, cost, err := m.Merge(t.Context(), twoSiblings(), 100)
	if CodeOf(err) != Code(a.Fails) || !reflect.DeepEqual(first, again) || cost.Fuel != outcome.Fuel {
		t.Errorf("first %+v for %d units, then %+v, %v for %d", first, outcome.Fuel, again, err, cost.Fuel)
	}
	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if a.Fails == "" {
		if got, fuel := mergeTwice(t, other, a); !bytes.Equal(got.Payload, first.Payload) || fuel != outcome.Fuel {
			t.Errorf("first runtime: %q with %d fuel; second runtime: %q with %d fuel", first.Payload, outcome.Fuel, got.Payload, fuel)
		}
	}
}

func mergeTwice(t *testing.T, r *Runtime, a hostile.Attack) (Response, uint64) {
	t.Helper()
	m := mustCompile(t, r, a.Module)
	var got Response
	var cost Outcome
	var err error
	for range 2 {
		if got, cost, err = m.Merge(t.Context(), twoSiblings(), 100); err != nil {
			t.Error(err)
		}
	}
	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}
	return got, cost.Fuel
}

// With unlimited fuel, endless modules must hit the timeout.
func TestHostileModulesTimeOut(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs every hostile module to its limit")
	}
	l := testLimits()
	l.Timeout, l.Fuel = 15*time.Millisecond, math.MaxInt64
	r := newRuntime(t, l)
	good := goodModule(t, r)
	limit := l.Timeout + cputime.Scale(t, maxOverrun)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // keep garbage collection out of the measurement
	for _, a := range hostile.Attacks() {
		if !a.Clock {
			continue
		}
		t.Run(a.Name, func(t *testing.T) {
			m, err := r.Load(t.Context(), a.Module, a.Config)
			if a.Config != nil {
				if CodeOf(err) != CodeTimeout {
					t.Errorf("got %v, want %v", err, CodeTimeout)
				}
				return
			}
			assert.OK(t, err)
			best := time.Duration(math.MaxInt64)
			for range bestOf {
				used := cputime.Start(t)
				_, _, err := m.Merge(t.Context(), twoSiblings(), 100)
				best = min(best, used())
				if CodeOf(err) != CodeTimeout {
					t.Fatalf("got %v, want %v", err, CodeTimeout)
				}
				if best <= limit {
					break
				}
			}
			t.Logf("fastest run: %v", best)
			if best > limit {
				t.Errorf("fastest run took %v, want at most %v", best, limit)
			}
			if err := m.Close(t.Context()); err != nil {
				t.Error(err)
			}
			checkStillMerges(t, good)
		})
	}
}

// The stack size must be bounded even at the maximum call depth.
func TestHostileRecursion(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs every hostile module to its limit")
	}
	l := testLimits()
	l.CallDepth = maxCallDepth
	r := newRuntime(t, l)
	for _, a := range hostile.Stacks() {
		m := mustCompile(t, r, a.Module)
		peak := watchMemory(t)
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != Code(a.Fails) {
			t.Errorf("%s: got %v", a.Name, err)
		}
		n := peak()
		t.Logf("%s: %d MB", a.Name, n>>20)
		if n > maxPeakBytes {
			t.Errorf("%s: the stack took %d MB", a.Name, n>>20)
		}
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
