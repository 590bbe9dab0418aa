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

	"dynamo/resolver/frame"
	"dynamo/resolver/hostile"
	"dynamo/tests/cputime"
)

const (
	// pastLimit is the CPU time that an attack may use beyond its timeout, in the best of bestOf runs.
	pastLimit = 5 * time.Millisecond
	bestOf    = 20
	// maxPeakBytes allows for a 64 MiB stack, the 32 MiB stack that it is copied from, the module's
	// memory, and garbage from the previous merge.
	maxPeakBytes = 128 << 20
)

func goodModule(t *testing.T, r *Runtime) *Module {
	t.Helper()
	return mustCompile(t, r, resolverModule(frame.AppendResponse(nil, Response{Payload: []byte("ok")}), nil).build())
}

func stillMerges(t *testing.T, good *Module) {
	t.Helper()
	var got Response
	var err error
	// Under a timeout of milliseconds, any merge can time out if its thread is descheduled.
	waitFor(t, "a merge within the timeout", func() bool {
		got, _, err = good.Merge(t.Context(), twoSiblings(), 100)
		return CodeOf(err) != CodeTimeout
	})
	if err != nil || string(got.Payload) != "ok" {
		t.Errorf("afterwards a good module gives %+v, %v", got, err)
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
	stillMerges(t, good)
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
				peak = watchMemory(t) // nodes compile in a child: only the merges count
				mergeAndCompare(t, m, other, a)
			}
			n := peak()
			if t.Logf("%d MB of memory", n>>20); n > maxPeakBytes {
				t.Errorf("%d MB of memory, limit %d", n>>20, maxPeakBytes>>20)
			}
			stillMerges(t, good)
		})
	}
	debug.FreeOSMemory()
	if n := executableMappings(t); n > mappings {
		t.Errorf("pieces of machine code: %d, then %d", mappings, n)
	}
	if n := reservedBytes(t); n > reserved+1<<30 { // each of a hundred had three memories of up to 64 MiB
		t.Errorf("address space: %d MB, then %d", reserved>>20, n>>20)
	}
	waitFor(t, "no leaked goroutines", func() bool { return runtime.NumGoroutine() <= goroutines })
}

// mergeAndCompare merges with a module twice, in two runtimes: all must answer the same.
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
			t.Errorf("%q for %d units here, %q for %d there", first.Payload, outcome.Fuel, got.Payload, fuel)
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
	limit := l.Timeout + cputime.Scale(t, pastLimit)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // what is measured is not the collector
	for _, a := range hostile.Attacks() {
		if !a.Clock {
			continue
		}
		t.Run(a.Name, func(t *testing.T) {
			m, err := r.Load(t.Context(), a.Module, a.Config)
			if a.Config != nil {
				if CodeOf(err) != CodeTimeout {
					t.Errorf("got %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			best := time.Duration(math.MaxInt64)
			for range bestOf {
				used := cputime.Start(t)
				_, _, err := m.Merge(t.Context(), twoSiblings(), 100)
				if best = min(best, used()); CodeOf(err) != CodeTimeout {
					t.Fatalf("got %v", err)
				}
				if best <= limit {
					break
				}
			}
			if t.Logf("at best %v", best); best > limit {
				t.Errorf("%v, limit %v", best, limit)
			}
			if err := m.Close(t.Context()); err != nil {
				t.Error(err)
			}
			stillMerges(t, good)
		})
	}
}

// TestHostileRecursion: at the deepest limit too, the stack is bounded.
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
		if t.Logf("%s: %d MB", a.Name, n>>20); n > maxPeakBytes {
			t.Errorf("%s: the stack took %d MB", a.Name, n>>20)
		}
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
