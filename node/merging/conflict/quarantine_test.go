package conflict

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// memQuarantineStore keeps quarantines in memory across simulated restarts.
type memQuarantineStore struct {
	kept map[string][]byte
	err  error
}

func (k *memQuarantineStore) LoadQuarantine(keyspace string) ([]byte, bool, error) {
	b, ok := k.kept[keyspace]
	return b, ok, k.err
}

func (k *memQuarantineStore) SaveQuarantine(keyspace string, b []byte) error {
	k.kept[keyspace] = b
	return k.err
}

func newTestBreakers(k *memQuarantineStore) *breakers {
	return newBreakers(Options{Keeper: k, Now: func() time.Time { return time.UnixMilli(1_700_000_000_000) }, Logger: slog.New(slog.DiscardHandler)})
}

// failingRetest is the retest of a version without any successful merge.
func failingRetest() verdict { return bad }

func TestQuarantineRules(t *testing.T) {
	p := Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 3}
	type run struct {
		n    int
		code string
		same bool // the same key each time
	}
	for _, c := range []struct {
		name string
		runs []run
		want bool
	}{
		{"19 in a row", []run{{n: 19, code: "trap"}}, false},
		{"20 in a row", []run{{n: 20, code: "trap"}}, true},
		{"20 in a row, by different codes", []run{{n: 10, code: "memory"}, {n: 10, code: "invalid_output"}}, true},
		{"a success between", []run{{n: 19, code: "trap"}, {n: 1}, {n: 19, code: "trap"}}, false},
		{"one poisoned key", []run{{n: 500, code: "trap", same: true}}, false},
		{"over half of 50", []run{{n: 12, code: "trap"}, {n: 12}, {n: 13, code: "trap"}, {n: 12}, {n: 1, code: "exit"}}, true},
		{"over half of 49", []run{{n: 12, code: "trap"}, {n: 12}, {n: 13, code: "trap"}, {n: 12}}, false},
		{"half of 60", []run{{n: 15}, {n: 15, code: "trap"}, {n: 15}, {n: 15, code: "trap"}}, false},
		{"old failures leave the window", []run{{n: 19, code: "trap"}, {n: 100}, {n: 19, code: "trap"}, {n: 100}, {n: 19, code: "trap"}}, false},
		{"refusals", []run{{n: 300, code: "guest_error"}, {n: 300, code: "keep"}}, false},
		{"refusals do not hide failures", []run{{n: 10, code: "trap"}, {n: 50, code: "guest_error"}, {n: 10, code: "trap"}}, true},
		{"callers gave up", []run{{n: 300, code: "canceled"}, {n: 300, code: "pending"}}, false},
		{"4 CPU-bound timeouts", []run{{n: 4, code: "timeout"}}, false},
		{"5 CPU-bound timeouts", []run{{n: 5, code: "timeout"}}, true},
		{"CPU-bound timeouts of one key", []run{{n: 50, code: "timeout", same: true}}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, key := newTestBreakers(&memQuarantineStore{kept: map[string][]byte{}}), 0
			for _, r := range c.runs {
				for range r.n {
					if !r.same {
						key++
					}
					w.report(p, fmt.Append(nil, key), mergeResult{code: r.code, detail: "why"}, failingRetest)
				}
			}
			if got := w.quarantine(p) != nil; got != c.want {
				t.Fatalf("quarantined: got %v, want %v", got, c.want)
			}
		})
	}
}

func trip(w *breakers, p Policy) {
	for i := range maxConsecutiveFailures {
		w.report(p, []byte{byte(i)}, mergeResult{code: "trap", detail: strings.Repeat("ä", 400)}, failingRetest)
	}
}

// The last failure is that of another key, which the client may have no right to read.
func TestQuarantineMessageOmitsLastFailure(t *testing.T) {
	p := Policy{Keyspace: "carts", Module: [32]byte{1}}
	w := newTestBreakers(&memQuarantineStore{kept: map[string][]byte{}})
	trip(w, p)
	q := w.quarantine(p)
	if message := q.message(); strings.Contains(message, "ä") || !strings.Contains(message, "20 merges in a row") {
		t.Errorf("message for clients = %q, want the cause without the last failure", message)
	}
	if !strings.Contains(q.Reason, "ä") {
		t.Errorf("reason for operators = %q, want it with the last failure", q.Reason)
	}
}

func TestQuarantineLastsUntilReleased(t *testing.T) {
	k := &memQuarantineStore{kept: map[string][]byte{}}
	p := Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 3}
	w := newTestBreakers(k)
	trip(w, p)
	q := w.quarantine(p)
	if q == nil || q.Code != "trap" || q.Epoch != 3 || !strings.Contains(q.Reason, "20 merges in a row") {
		t.Fatalf("unexpected result: %+v", q)
	}
	w = newTestBreakers(k) // a restart
	if again := w.quarantine(p); again == nil || *again != *q {
		t.Fatalf("after a restart %+v, before %+v", again, q)
	}
	if was, err := w.release(p); !was || err != nil || w.quarantine(p) != nil {
		t.Fatalf("unexpected result: %v, %v", was, err)
	}
	if was, err := w.release(p); was || err != nil {
		t.Fatalf("released twice: got %v, %v; want false, nil", was, err)
	}
	if w = newTestBreakers(k); w.quarantine(p) != nil {
		t.Fatal("the quarantine returned after a restart")
	}
	trip(w, p)
	if was, err := w.release(p); !was || err != nil {
		t.Fatal("a released version cannot be quarantined again")
	}
}

// A node that was down during a release applies it later, even after restarts. A release from
// before the quarantine does not end it.
func TestLaterReleaseEndsQuarantine(t *testing.T) {
	k := &memQuarantineStore{kept: map[string][]byte{}}
	p := Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 3, Releases: 2}
	w := newTestBreakers(k)
	trip(w, p)
	w = newTestBreakers(k)
	if q := w.quarantine(p); q == nil || q.Releases != 2 {
		t.Fatalf("unexpected result: %+v", q)
	}
	stale := p
	stale.Releases = 1
	if w.quarantine(stale) == nil {
		t.Fatal("an earlier release ended the quarantine")
	}
	p.Releases = 3
	if w.quarantine(p) != nil {
		t.Fatal("a later release did not end the quarantine")
	}
	if w = newTestBreakers(k); w.quarantine(p) != nil || w.quarantine(stale) != nil {
		t.Fatal("the quarantine returned after a restart")
	}
	trip(w, p)
	if w.quarantine(p) == nil {
		t.Fatal("a released version cannot be quarantined again")
	}
	if err := w.forceQuarantine(p, "resolver_unlawful", "again"); err != nil || w.quarantine(p).Releases != 3 {
		t.Fatalf("unexpected result: %v, %+v", err, w.quarantine(p))
	}
}

func TestQuarantineIsPerVersion(t *testing.T) {
	k := &memQuarantineStore{kept: map[string][]byte{}}
	w := newTestBreakers(k)
	old := Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 3}
	trip(w, old)
	next := Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 4}
	if w.quarantine(Policy{Keyspace: "other", Module: [32]byte{1}, Epoch: 3}) != nil {
		t.Error("the quarantine applies to another keyspace")
	}
	if w.quarantine(next) != nil {
		t.Error("the quarantine applies to a new activation of the module")
	}
	trip(w, old) // requests that began before the activation
	if w.quarantine(next) != nil {
		t.Error("late failures of the old version count against the new one")
	}
	if w = newTestBreakers(k); w.quarantine(next) != nil {
		t.Error("the new version inherited the quarantine after a restart")
	}
}

func TestStoredQuarantine(t *testing.T) {
	q := Quarantine{SHA256: [32]byte{0xcc}, Epoch: 3, Since: time.UnixMilli(1_700_000_000_123).UTC(), Reason: "why", Code: "trap"}
	b, err := appendQuarantine(nil, q)
	assert.OK(t, err)
	const want = "\x01" + `{"sha256":"cc00000000000000000000000000000000000000000000000000000000000000","epoch":3,"since_ms":1700000000123,"reason":"why","code":"trap"}`
	if string(b) != want {
		t.Fatalf("unexpected result: %s", b)
	}
	if got, err := decodeQuarantine(b); err != nil || got != q {
		t.Fatalf("got %+v, %v; want %+v, nil", got, err, q)
	}
	for _, bad := range []string{"", "\x02{}", "\x01", "\x01{}", "\x01[]", "\x01" + `{"sha256":"cc"}`} {
		if _, err := decodeQuarantine([]byte(bad)); !errors.Is(err, errStoredQuarantine) {
			t.Errorf("%q: got %v, want errStoredQuarantine", bad, err)
		}
	}
	k := &memQuarantineStore{kept: map[string][]byte{"carts": []byte("junk")}}
	if newTestBreakers(k).quarantine(Policy{Keyspace: "carts", Module: [32]byte{1}, Epoch: 1}) != nil {
		t.Error("a malformed record caused a quarantine")
	}
}

func FuzzStoredQuarantine(f *testing.F) {
	f.Add([]byte("\x01" + `{"sha256":"` + hex.EncodeToString(make([]byte, 32)) + `","epoch":3}`))
	f.Add([]byte("\x01{}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := decodeQuarantine(b)
		if err != nil {
			return
		}
		again, err := appendQuarantine(nil, q)
		assert.OK(t, err)
		if back, err := decodeQuarantine(again); err != nil || back != q {
			t.Fatalf("%+v became %+v, %v", q, back, err)
		}
	})
}

// Readers get the siblings, even if a merge result is cached.
func TestQuarantinedVersionIsNotCalled(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	o := blindWrites(apples, pears)
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), o); res.Kind != Single {
		t.Fatalf("unexpected result: %+v", res)
	}
	trip(f.breakers, p)
	calls := f.Module(f.sha).Calls
	for _, key := range []string{"k", "l"} {
		res := f.Merge(t.Context(), PathRead, p, []byte(key), o)
		if res.Kind != Conflict || res.Code != CodeQuarantined || len(res.Siblings) != 2 || !strings.Contains(res.Detail, "in a row") {
			t.Fatalf("unexpected result: %+v", res)
		}
	}
	if _, ok := f.Collapse(t.Context(), p, []byte("k"), o); ok {
		t.Error("a quarantined version collapsed an object")
	}
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples)); res.Kind != Single || res.Code != "" {
		t.Errorf("one value: %+v", res)
	}
	if got := f.Module(f.sha).Calls; got != calls {
		t.Fatalf("%d calls in quarantine", got-calls)
	}
	if q := f.Quarantines(); len(q) != 1 || q["carts"].SHA256 != f.sha {
		t.Errorf("unexpected result: %+v", q)
	}
	if was, err := f.Release(p); !was || err != nil {
		t.Fatalf("got %v, %v; want true, nil", was, err)
	}
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), o); res.Kind != Single || f.Quarantined(p) != nil {
		t.Fatalf("after the release: %+v", res)
	}
}

// This is an end-to-end test with a module that traps.
func TestTrapsLeadToQuarantine(t *testing.T) {
	f := newFixtureOf(t, trappingModule(), resolver.DefaultLimits())
	p := f.uncheckedPolicy()
	for i := range maxConsecutiveFailures + 5 {
		want := string(resolver.CodeTrap)
		if i >= maxConsecutiveFailures {
			want = CodeQuarantined
		}
		if res := f.Merge(t.Context(), PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Code != want || len(res.Siblings) != 2 {
			t.Fatalf("conflict %d: %+v", i, res)
		}
	}
	if got := f.Module(f.sha); got.Calls != maxConsecutiveFailures || got.Failures != maxConsecutiveFailures {
		t.Fatalf("unexpected result: %+v", got)
	}
}

// Merges for the console and `dynamo explain` must not undo a release.
func TestDiagnosticMergesDoNotQuarantine(t *testing.T) {
	for path, want := range map[Path]bool{PathRead: true, PathCollapse: true, PathExplain: false, PathConflicts: false} {
		t.Run(path.String(), func(t *testing.T) {
			f := newFixtureOf(t, trappingModule(), resolver.DefaultLimits())
			p := f.uncheckedPolicy()
			for i := range maxConsecutiveFailures {
				if res := f.Merge(t.Context(), path, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Code != string(resolver.CodeTrap) {
					t.Fatalf("conflict %d: %+v", i, res)
				}
			}
			if got := f.Quarantined(p) != nil; got != want {
				t.Fatalf("quarantined: got %v, want %v", got, want)
			}
		})
	}
}

// Five large documents exhaust the fuel. The resolver is not quarantined, because it still merges
// its known-good conflicts or its samples.
func TestFailingKeysDoNotQuarantineWorkingResolver(t *testing.T) {
	cart, err := os.ReadFile("../../../plugins/wasm/cart.wasm")
	assert.OK(t, err)
	large := func(n byte) causal.Object {
		items := make([]string, 500)
		for i := range items {
			items[i] = fmt.Sprintf(`"%c%d":1`, n, i)
		}
		cart := `{"items":{` + strings.Join(items, ",") + `}}`
		return blindWrites(cart, pears)
	}
	for _, before := range []int{0, 3} {
		t.Run(fmt.Sprint(before, " merged before"), func(t *testing.T) {
			limits := resolver.DefaultLimits()
			limits.Fuel = 100_000
			f := newFixtureOf(t, cart, limits)
			p := f.policy(config.PolicyResolver)
			for i := range before {
				f.Merge(t.Context(), PathRead, p, []byte{'s', byte(i)}, blindWrites(apples, pears))
			}
			for i := range byte(3 * maxConsecutiveCostly) {
				if res := f.Merge(t.Context(), PathRead, p, []byte{i}, large('a'+i)); res.Code != string(resolver.CodeFuel) {
					t.Fatalf("large cart %d: %+v", i, res)
				}
			}
			if res := f.Merge(t.Context(), PathRead, p, []byte("small"), blindWrites(apples, pears)); string(res.Value.Bytes) != both {
				t.Fatalf("small cart: %+v", res)
			}
		})
	}
}

// Every write creates a new set of siblings. A key that exhausted the fuel is retried with backoff,
// unless its siblings have shrunk.
func TestFuelBackoff(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Fuel = 100_000
	f := newFixtureOf(t, loopingModule(), limits)
	p := f.policy(config.PolicyResolver)
	read := func(o causal.Object) {
		t.Helper()
		if res := f.Merge(t.Context(), PathRead, p, []byte("hot"), o); res.Code != string(resolver.CodeFuel) || res.Kind != Conflict {
			t.Fatalf("unexpected result: %+v", res)
		}
	}
	values := []string{"a", "b"}
	for _, step := range []struct {
		after time.Duration
		calls uint64
	}{{0, 1}, {time.Second, 1}, {minFailureTTL, 2}, {minFailureTTL, 2}, {minFailureTTL + time.Second, 3}} {
		f.now = f.now.Add(step.after)
		for range 3 {
			values = append(values, fmt.Sprint("v", len(values)))
			read(blindWrites(values...))
		}
		if got := f.Module(f.sha).Calls; got != step.calls {
			t.Fatalf("%v later: %d calls, want %d", step.after, got, step.calls)
		}
	}
	read(blindWrites("a", "c"))
	if f.Module(f.sha).Calls != 4 {
		t.Error("smaller siblings are not tried")
	}
}

// Thread CPU time distinguishes a slow module from a slow machine.
func TestTimeoutsCountByCPUTime(t *testing.T) {
	for _, c := range []struct {
		name string
		cpu  time.Duration // of each merge
		ok   bool
		want bool
	}{{"busy", time.Second, true, true}, {"starved", 100 * time.Millisecond, true, false}, {"unknown", time.Second, false, false}} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixtureOf(t, loopingModule(), resolver.Limits{
				MemoryBytes: 1 << 20, ModuleBytes: 1 << 20, OutputBytes: 1 << 20, Timeout: 10 * time.Millisecond, CallDepth: 100, Fuel: 1 << 40,
			})
			var used time.Duration
			f.opts.Timeout = time.Second
			f.opts.ThreadTime = func() (time.Duration, bool) {
				used += c.cpu
				return used, c.ok
			}
			p := f.uncheckedPolicy()
			wantCode := resolver.CodeCanceled
			if c.want {
				wantCode = resolver.CodeTimeout
			}
			for i := range maxConsecutiveCostly {
				if f.Quarantined(p) != nil {
					t.Fatalf("quarantined after %d", i)
				}
				if res := f.Merge(t.Context(), PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Code != string(wantCode) {
					t.Fatalf("unexpected result: %+v", res)
				}
			}
			if got := f.Quarantined(p) != nil; got != c.want {
				t.Fatalf("quarantined: got %v, want %v", got, c.want)
			}
		})
	}
}

// A law violation on live values quarantines a version even if its merges succeed.
func TestUnlawfulVersionIsQuarantined(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	for range 2 { // the second time changes nothing
		assert.OK(t, f.ForceQuarantine(p, "resolver_unlawful", "it broke a law"))
	}
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); res.Code != CodeQuarantined || !strings.Contains(res.Detail, "broke a law") {
		t.Fatalf("unexpected result: %+v", res)
	}
	if was, err := f.Release(p); !was || err != nil {
		t.Fatalf("got %v, %v; want true, nil", was, err)
	}
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); res.Kind != Single {
		t.Fatalf("after the release: %+v", res)
	}
}

// After a restart, a node may see only the keys of one user, and have no samples to retest the module on.
func TestFailingKeysDoNotQuarantineLawfulVersion(t *testing.T) {
	f := newFixtureOf(t, trappingModule(), resolver.DefaultLimits())
	p := f.policy(config.PolicyResolver)
	for i := range 2 * maxConsecutiveFailures {
		if res := f.Merge(t.Context(), PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Code != string(resolver.CodeTrap) {
			t.Fatalf("conflict %d: got the code %q, want trap", i, res.Code)
		}
	}
}
