package conflict

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// fixture is a merger over the cart example's module.
type fixture struct {
	*Merger
	module  []byte
	sha     [32]byte
	fetches int
	now     time.Time
	// more holds additional modules. Fetching them blocks until hold is closed.
	more map[[32]byte][]byte
	hold chan struct{}
}

// add makes another module fetchable.
func (f *fixture) add(module []byte) [32]byte {
	sha := sha256.Sum256(module)
	f.more[sha] = module
	return sha
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	module, err := os.ReadFile("../../../plugins/wasm/cart.wasm")
	assert.OK(t, err)
	return newFixtureOf(t, module, resolver.DefaultLimits())
}

func newFixtureOf(t testing.TB, module []byte, limits resolver.Limits) *fixture {
	t.Helper()
	f := &fixture{module: module, sha: sha256.Sum256(module), now: time.UnixMilli(1), more: map[[32]byte][]byte{}}
	log := slog.New(slog.DiscardHandler)
	now := func() time.Time { return f.now }
	if limits.Timeout == resolver.DefaultLimits().Timeout {
		limits.Timeout = time.Hour // tests of the timeout set their own
	}
	rt, err := resolver.New(resolver.Options{Limits: limits, Logger: log, Now: now, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	f.Merger = New(Options{
		Runtime: rt, ViewBytes: 1 << 20, Logger: log, Now: now,
		Fetch: func(ctx context.Context, sha [32]byte) ([]byte, error) {
			if b, ok := f.more[sha]; ok {
				if f.hold != nil {
					select {
					case <-f.hold:
					case <-ctx.Done():
					}
				}
				return b, ctx.Err()
			}
			f.fetches++
			if sha != f.sha {
				return nil, errors.New("module not found")
			}
			return f.module, nil
		},
	})
	t.Cleanup(func() {
		if err := errors.Join(f.Merger.Close(context.Background()), rt.Close(context.Background())); err != nil {
			t.Error(err)
		}
	})
	return f
}

func (f *fixture) policy(p config.Policy) Policy {
	return Policy{Keyspace: "carts", Conflict: p, MaxValueBytes: 1 << 20, Module: f.sha, Epoch: 1, Lawful: true}
}

// uncheckedPolicy is the policy of a module that has not passed a law check, as one that always fails cannot.
func (f *fixture) uncheckedPolicy() Policy {
	p := f.policy(config.PolicyResolver)
	p.Lawful = false
	return p
}

func actor(n byte) causal.Actor {
	return causal.Actor{Node: causal.NodeID{n}, Incarnation: 1, Seq: 1}
}

// blindWrites returns an object with one blind write per value; an empty value is a delete.
func blindWrites(values ...string) causal.Object {
	var o causal.Object
	for i, v := range values {
		o, _ = o.Put(nil, actor(byte(i+1)), causal.Value{Bytes: []byte(v), TimeMs: uint64(i + 1), Deleted: v == "", ContentType: "application/json"})
	}
	return o
}

const (
	apples = `{"items":{"apple":2}}`
	pears  = `{"items":{"pear":1}}`
	both   = `{"items":{"apple":2,"pear":1}}`
)

func TestMerge(t *testing.T) {
	f := newFixture(t)
	siblings, lww, res := f.policy(config.PolicySiblings), f.policy(config.PolicyLWW), f.policy(config.PolicyResolver)
	unbound := res
	unbound.Module = [32]byte{}
	gone := res
	gone.Module = [32]byte{1}
	for _, c := range []struct {
		name   string
		policy Policy
		object causal.Object
		kind   Kind
		value  string
		count  int
		code   string
	}{
		{"nothing", res, causal.Object{}, Absent, "", 0, ""},
		{"one value", res, blindWrites(apples), Single, apples, 1, ""},
		{"only tombstones", siblings, blindWrites("", ""), Deleted, "", 2, ""},
		{"a value beside a concurrent delete wins", siblings, blindWrites(apples, ""), Single, apples, 1, ""},
		{"a value beside a concurrent delete wins without a call", res, blindWrites("", apples), Single, apples, 1, ""},
		{"siblings stay", siblings, blindWrites(apples, pears), Conflict, "", 2, ""},
		{"equal bytes with different times stay siblings without a resolver", siblings, blindWrites(apples, apples), Conflict, "", 2, ""},
		{"equal bytes need no merge", res, blindWrites(apples, apples), Single, apples, 1, ""},
		{"the last writer wins", lww, blindWrites(apples, pears), Single, pears, 1, ""},
		{"merged", res, blindWrites(apples, pears), Single, both, 2, ""},
		{"merged beside a delete", res, blindWrites(apples, "", pears), Single, both, 2, ""},
		{"refused by the module", res, blindWrites(apples, "no cart"), Conflict, "", 2, "guest_error"},
		{"no resolver bound", unbound, blindWrites(apples, pears), Conflict, "", 2, CodeNoResolver},
		{"module out of reach", gone, blindWrites(apples, pears), Conflict, "", 2, CodePending},
	} {
		t.Run(c.name, func(t *testing.T) {
			res := f.Merge(t.Context(), PathRead, c.policy, []byte("k"), c.object)
			if res.Kind != c.kind || string(res.Value.Bytes) != c.value || res.Count != c.count || res.Code != c.code {
				t.Fatalf("kind %d value %q count %d code %q (%s)", res.Kind, res.Value.Bytes, res.Count, res.Code, res.Detail)
			}
			if (res.Merged != "") != (c.count > 1 && c.kind == Single) {
				t.Fatalf("merged by %q", res.Merged)
			}
			if len(res.Siblings) > 0 && len(res.Siblings) != c.count {
				t.Fatalf("%d siblings shown, count %d", len(res.Siblings), c.count)
			}
			if len(res.Dots) != len(res.Siblings) {
				t.Fatalf("%d siblings with the dots %v", len(res.Siblings), res.Dots)
			}
		})
	}
}

// A write that two coordinators stored is returned once, with the dots of both versions.
func TestEqualSiblingsShareTheirDots(t *testing.T) {
	f := newFixture(t)
	o := blindWrites(apples, apples, pears)
	o.Versions[1].TimeMs = o.Versions[0].TimeMs
	res := f.Merge(t.Context(), PathRead, f.policy(config.PolicySiblings), []byte("k"), o)
	if len(res.Siblings) != 2 || string(res.Siblings[0].Bytes) != apples {
		t.Fatalf("%d siblings", len(res.Siblings))
	}
	if want := o.Versions[0].Label.Union(o.Versions[1].Label); res.Dots[0].Compare(want) != 0 || res.Dots[1].Compare(o.Versions[2].Label) != 0 {
		t.Errorf("dots %v", res.Dots)
	}
}

func TestMergeIsCached(t *testing.T) {
	f := newFixture(t)
	o := blindWrites(apples, pears)
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			vs := slices.Clone(o.Versions)
			slices.Reverse(vs)
			if res := f.Merge(t.Context(), PathRead, f.policy(config.PolicyResolver), []byte("k"), causal.Object{Versions: vs}); string(res.Value.Bytes) != both {
				t.Errorf("got %q: %s", res.Value.Bytes, res.Detail)
			}
		})
	}
	wg.Wait()
	if calls := f.Module(f.sha).Calls; calls != 1 {
		t.Fatalf("%d merges of one conflict, want 1", calls)
	}
	if got := f.Totals().Paths["read"]; got != 16 {
		t.Fatalf("path read counted %d, want 16", got)
	}
	f.Merge(t.Context(), PathRead, f.policy(config.PolicyResolver), []byte("another key"), o)
	if calls := f.Module(f.sha).Calls; calls != 2 {
		t.Fatalf("got %d merges, want 2: keys must not share a cached result", calls)
	}
}

func TestCachedFailureExpires(t *testing.T) {
	f := newFixture(t)
	o := blindWrites(apples, "no cart")
	for _, step := range []struct {
		after time.Duration
		calls uint64
	}{{0, 1}, {minFailureTTL, 1}, {time.Millisecond, 2}} {
		f.now = f.now.Add(step.after)
		f.Merge(t.Context(), PathRead, f.policy(config.PolicyResolver), []byte("k"), o)
		if got := f.Module(f.sha); got.Calls != step.calls || got.Failures != step.calls || got.Errors["guest_error"] != step.calls {
			t.Fatalf("after %v: %+v, want %d calls", step.after, got, step.calls)
		}
	}
}

func TestMergeCacheIsBounded(t *testing.T) {
	v := newMergeCache(10*entryOverhead, time.Now)
	for i := range 100 {
		id := mergeID{byte(i)}
		v.get(t.Context(), id, func() mergeResult { return mergeResult{value: causal.Value{Bytes: make([]byte, 100)}} })
		if v.bytes() > 10*entryOverhead {
			t.Fatalf("%d bytes kept", v.bytes())
		}
	}
	if len(v.mu.byID) != v.mu.order.Len() || v.mu.order.Len() == 0 {
		t.Fatalf("%d by id, %d in order", len(v.mu.byID), v.mu.order.Len())
	}
	v.get(t.Context(), mergeID{200}, func() mergeResult { return mergeResult{value: causal.Value{Bytes: make([]byte, 20*entryOverhead)}} })
	if _, ok := v.lookupLocked(mergeID{200}); ok {
		t.Fatal("a result larger than the cache was kept")
	}
}

func TestCollapse(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	o := blindWrites(apples, pears)
	c, ok := f.Collapse(t.Context(), p, []byte("k"), o)
	if !ok || len(c.Versions) != 1 || string(c.Versions[0].Bytes) != both {
		t.Fatalf("collapse: %v %+v", ok, c)
	}
	if v := c.Versions[0]; v.Label.Count() != 2 || v.Resolver.Epoch != 1 || v.Resolver.SHA256 != f.sha {
		t.Fatalf("label %v resolver %+v", v.Label, v.Resolver)
	}
	if j := c.Join(o); !j.Equal(c) {
		t.Fatal("a join restored the collapsed siblings")
	}
	unlawful := p
	unlawful.Lawful = false
	for name, c := range map[string]struct {
		p Policy
		o causal.Object
	}{"unchecked resolver": {unlawful, o}, "failed merge": {p, blindWrites(apples, "no cart")}, "one version": {p, blindWrites(apples)}} {
		if got, ok := f.Collapse(t.Context(), c.p, []byte("k"), c.o); ok || !got.Equal(c.o) {
			t.Errorf("%s: collapsed", name)
		}
	}
}

// A collapse must not change any later read. Siblings stay if the module could not be called, or if
// a later merge could give a different result.
func TestCollapsePreservesReadResults(t *testing.T) {
	lww, err := os.ReadFile("../../../plugins/wasm/lww.wasm")
	assert.OK(t, err)
	for _, c := range []struct {
		name   string
		module []byte
		setup  func(f *fixture, p *Policy)
		object causal.Object
		kind   Kind // expected result of a read
		want   string
		ok     bool
	}{
		{"a value", lww, nil, blindWrites(apples, pears), Single, pears, true},
		{"a delete, by a module that sees deletes", lww, nil, blindWrites(apples, pears, ""), Deleted, "", true},
		{"a value beside an older delete", lww, nil, blindWrites("", apples), Single, apples, true},
		{"a delete, by a module that does not see deletes", deletingModule(), nil, blindWrites(apples, pears), Deleted, "", false},
		{"such a delete of a quiet key", deletingModule(), func(_ *fixture, p *Policy) { p.Quiet = true }, blindWrites(apples, pears), Deleted, "", true},
		{"a value and a delete while the module is in quarantine", lww, func(f *fixture, p *Policy) { trip(f.breakers, *p) }, blindWrites(apples, ""), Single, "", false},
		{"a value and a delete while the module is out of reach", lww, func(_ *fixture, p *Policy) { p.Module = [32]byte{1} }, blindWrites(apples, ""), Single, "", false},
		{"result changes when merged with its inputs", countingModule(), nil, blindWrites("a", "b", "c"), Single, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixtureOf(t, c.module, resolver.DefaultLimits())
			p := f.policy(config.PolicyResolver)
			if c.setup != nil {
				c.setup(f, &p)
			}
			if res := f.Merge(t.Context(), PathRead, p, []byte("k"), c.object); res.Kind != c.kind {
				t.Fatalf("a read gives %+v", res)
			}
			got, ok := f.Collapse(t.Context(), p, []byte("k"), c.object)
			if ok != c.ok || (!ok && !got.Equal(c.object)) {
				t.Fatalf("collapsed: %v, %+v", ok, got)
			}
			if ok && (len(got.Versions) != 1 || string(got.Versions[0].Bytes) != c.want || got.Versions[0].Deleted != (c.kind == Deleted)) {
				t.Fatalf("unexpected result: %+v", got)
			}
		})
	}
}

func TestTryCountsOnce(t *testing.T) {
	f := newFixture(t)
	_, err := f.Try(t.Context(), f.policy(config.PolicyResolver), []byte("k"), causal.Ancestor{}, []causal.Value{{Bytes: []byte(apples)}})
	if got := f.Totals().Paths[PathTry.String()]; err != nil || got != 1 {
		t.Errorf("got %d merges and error %v, want 1 merge", got, err)
	}
}

func TestTry(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	res, err := f.Try(t.Context(), p, []byte("k"), causal.Ancestor{}, []causal.Value{{Bytes: []byte(apples)}, {Bytes: []byte(pears)}})
	if err != nil || string(res.Value.Bytes) != both || res.Merged == "" {
		t.Fatalf("unexpected result: %+v, %v", res, err)
	}
	p.Module = [32]byte{9}
	if _, err := f.Try(t.Context(), p, nil, causal.Ancestor{}, nil); err == nil {
		t.Fatal("Try succeeded with a missing module")
	}
}

func TestModuleFetchIsRetried(t *testing.T) {
	f := newFixture(t)
	load := func() error { _, err := f.Load(t.Context(), [32]byte{1}); return err }
	first, again := load(), load()
	if first == nil || again == nil || f.fetches != 1 {
		t.Fatalf("%d fetches, %v, %v", f.fetches, first, again)
	}
	f.now = f.now.Add(refetchAfter + 1)
	if load() == nil || f.fetches != 2 {
		t.Fatalf("%d fetches", f.fetches)
	}
}

func TestFailuresAreCountedByPath(t *testing.T) {
	f := newFixture(t)
	var reported []string
	f.opts.OnFailure = func(keyspace string) { reported = append(reported, keyspace) }
	p := f.policy(config.PolicyResolver)
	f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, "no cart"))
	for range 2 {
		if _, err := f.Try(t.Context(), p, []byte("k"), causal.Ancestor{}, []causal.Value{{Bytes: []byte("no")}, {Bytes: []byte("cart")}}); err != nil {
			t.Fatal(err)
		}
	}
	if len(reported) != 1 || reported[0] != p.Keyspace {
		t.Errorf("OnFailure got %q, want only the keyspace of the read", reported)
	}
	got := f.Totals()
	if got.PathFailures["read"] != 1 || got.PathFailures["try"] != 2 || got.Failures != 3 || len(got.PathFailures) < len(got.Paths) {
		t.Errorf("unexpected result: %+v", got)
	}
}

func TestCanonicalOrder(t *testing.T) {
	o := blindWrites("a", "b", "c")
	want := fmt.Sprint(Ordered(o.Versions))
	vs := slices.Clone(o.Versions)
	slices.Reverse(vs)
	if got := fmt.Sprint(Ordered(vs)); got != want {
		t.Fatalf("%s, want %s", got, want)
	}
	if values, _ := Ordered(o.Versions); !bytes.Equal(values[0].Bytes, []byte("a")) {
		t.Fatal("siblings are not ordered by their smallest dot")
	}
}
