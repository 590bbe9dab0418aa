package conflict

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/resolver"
)

// Failures are retried with exponential backoff. Timeouts are retried sooner.
func TestFailureBackoff(t *testing.T) {
	for _, c := range []struct {
		code resolver.Code
		want []time.Duration // gaps between merges when reading every 100 ms for 40 s
	}{
		{resolver.CodeTimeout, []time.Duration{600, 1100, 2100, 4100, 5100, 5100, 5100, 5100, 5100, 5100}},
		{resolver.CodeFuel, []time.Duration{5100, 10100, 20100}},
		{resolver.CodeTrap, []time.Duration{5100, 10100, 20100}},
		{resolver.Code(CodeUnlawful), []time.Duration{5100, 10100, 20100}}, // not confirmed
	} {
		now := time.UnixMilli(1)
		s := newMergeCache(1<<20, func() time.Time { return now })
		var calls []time.Time
		for range 400 {
			v := s.get(context.Background(), mergeID{}, func() mergeResult {
				calls = append(calls, now)
				return mergeResult{code: string(c.code)}
			})
			if v.code != string(c.code) {
				t.Fatalf("unexpected result: %+v", v)
			}
			now = now.Add(100 * time.Millisecond)
		}
		if len(calls) != len(c.want)+1 {
			t.Errorf("%s: called at %v", c.code, calls)
			continue
		}
		for i, d := range c.want {
			if got := calls[i+1].Sub(calls[i]); got != d*time.Millisecond {
				t.Errorf("%s: pause %d is %v, want %v ms", c.code, i, got, int(d))
			}
		}
	}
}

// A merge that succeeds after a timeout is cached normally.
func TestTimeoutsBeforeASuccessAreForgotten(t *testing.T) {
	now := time.UnixMilli(1)
	s := newMergeCache(1<<20, func() time.Time { return now })
	codes := []string{"timeout", "timeout", "", "never asked"}
	calls := 0
	for range 200 {
		s.get(context.Background(), mergeID{}, func() mergeResult {
			calls++
			return mergeResult{code: codes[calls-1]}
		})
		now = now.Add(100 * time.Millisecond)
	}
	if calls != 3 {
		t.Fatalf("%d calls, want 3", calls)
	}
}

// A merge that timed out on a busy machine is retried, and does not cause a quarantine however many
// keys are affected.
func TestTimeoutDoesNotQuarantine(t *testing.T) {
	f := newFixtureOf(t, loopingModule(), resolver.Limits{
		MemoryBytes: 1 << 20, ModuleBytes: 1 << 20, OutputBytes: 1 << 20, Timeout: 10 * time.Millisecond, CallDepth: 100, Fuel: 1 << 40,
	})
	f.opts.Timeout = 10 * time.Millisecond
	f.opts.ThreadTime = func() (time.Duration, bool) { return 0, true } // the thread got no CPU time
	p := f.uncheckedPolicy()
	for i := range maxConsecutiveFailures + 5 {
		if res := f.Merge(t.Context(), PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); !(&Failure{Code: res.Code}).Transient() || len(res.Siblings) != 2 {
			t.Fatalf("unexpected result: %+v", res)
		}
	}
	if f.Quarantined(p) != nil {
		t.Fatal("quarantined because the machine was busy")
	}
	calls := f.Module(f.sha).Calls
	f.Merge(t.Context(), PathRead, p, []byte{0}, blindWrites(apples, pears))
	if got := f.Module(f.sha).Calls; got != calls+1 {
		t.Errorf("got %d calls for the retry, want 1", got-calls)
	}
	if st := f.Module(f.sha); st.Errors[string(resolver.CodeTimeout)] != st.Failures {
		t.Errorf("unexpected result: %+v", st)
	}
}

// Fuel is deterministic, so exhausting it counts against the module immediately.
func TestExhaustedFuelLeadsToQuarantine(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Fuel = 100_000
	f := newFixtureOf(t, loopingModule(), limits)
	p := f.uncheckedPolicy()
	for i := range maxConsecutiveCostly + 2 {
		want := string(resolver.CodeFuel)
		if i >= maxConsecutiveCostly {
			want = CodeQuarantined
		}
		if res := f.Merge(t.Context(), PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Code != want || len(res.Siblings) != 2 {
			t.Fatalf("conflict %d: %+v", i, res)
		}
	}
	if q := f.Quarantined(p); q == nil || q.Code != string(resolver.CodeFuel) {
		t.Fatalf("unexpected result: %+v", q)
	}
}

func TestPanicDoesNotBlockLaterMerges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := newMergeCache(1<<20, time.Now)
		func() {
			defer func() { _ = recover() }()
			cache.get(t.Context(), mergeID{1}, func() mergeResult { panic("bug") })
		}()
		if v := cache.get(t.Context(), mergeID{1}, func() mergeResult { return mergeResult{fuel: 7} }); v.fuel != 7 {
			t.Errorf("got %+v, want the result of a new merge", v)
		}
	})
}

// The size of the cache is what it keeps on the heap, also if its values are parts of larger records.
func TestMergeCacheCountsItsMemory(t *testing.T) {
	liveBytes := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // pools are emptied in two steps
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	cache := newMergeCache(8<<20, time.Now)
	for i := range 40_000 {
		cache.get(t.Context(), mergeID{byte(i), byte(i >> 8)}, func() (r mergeResult) {
			r.value.Bytes = make([]byte, 1000)[:100:100]
			return r
		})
	}
	withCache := liveBytes()
	counted := cache.bytes() // the last use of the cache
	if held := withCache - liveBytes(); held > counted*11/10 || held < counted*3/4 {
		t.Errorf("the cache counts %d bytes and holds %d", counted, held)
	}
}
