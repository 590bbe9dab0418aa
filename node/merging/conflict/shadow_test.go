package conflict

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// awaitShadowReport waits until the shadow has processed the given number of conflicts.
func awaitShadowReport(t *testing.T, f *fixture, conflicts uint64) schema.ShadowReport {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 60_000 {
		r, ok := f.Shadow("carts")
		if !ok {
			t.Fatal("no shadow")
		}
		if r.Calls+r.Dropped >= conflicts {
			return r
		}
		<-tick.C
	}
	t.Fatal("timed out waiting for the shadow report")
	return schema.ShadowReport{}
}

// The candidates are a module that traps, and then the active module itself.
func TestShadow(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	bad := f.add(trappingModule())
	assert.OK(t, f.StartShadow("carts", bad))
	for i := range 15 {
		for range 3 { // the same conflict counts once
			if res := f.Merge(t.Context(), PathRead, p, fmt.Append(nil, i), blindWrites(apples, pears)); string(res.Value.Bytes) != both {
				t.Fatalf("unexpected result: %+v", res)
			}
		}
	}
	r := awaitShadowReport(t, f, 15)
	if r.Calls != 15 || r.Failures != 15 || r.Errors["trap"] != 15 || r.Equal+r.Different+r.ActiveFailures+r.Dropped != 0 || len(r.Examples) != shadowExamples {
		t.Fatalf("unexpected result: %+v", r)
	}
	e := r.Examples[0]
	if e.Siblings != 2 || e.Active.Status != "value" || string(e.Active.Value) != both || e.Candidate.Status != "error" || e.Candidate.Error != "trap" {
		t.Fatalf("unexpected result: %+v", e)
	}
	if f.merges(bad).Calls != 0 || f.Quarantined(p) != nil {
		t.Error("the shadow counted as a merge or caused a quarantine")
	}
	assert.OK(t, f.StartShadow("carts", f.sha))
	for i := range 5 {
		f.Merge(t.Context(), PathRead, p, fmt.Append(nil, i), blindWrites(apples, pears))
	}
	f.Merge(t.Context(), PathRead, p, []byte("refused"), blindWrites(apples, "no cart"))
	f.Merge(t.Context(), PathConflicts, p, []byte("not a read"), blindWrites(apples, pears))
	if r = awaitShadowReport(t, f, 6); r.Equal != 5 || r.Failures != 1 || r.Different != 0 || len(r.Examples) != 1 || r.Calls != 6 {
		t.Fatalf("unexpected result: %+v", r)
	}
	if !f.StopShadow("carts") || f.StopShadow("carts") {
		t.Error("StopShadow must report true once, then false")
	}
	if _, ok := f.Shadow("carts"); ok {
		t.Error("a stopped shadow still has a report")
	}
}

// A fixed resolver can be tested on the conflicts that the active version fails on.
func TestShadowOfAQuarantinedVersion(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	p.Module = f.add(trappingModule())
	trip(f.breakers, p)
	assert.OK(t, f.StartShadow("carts", f.sha))
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); res.Code != CodeQuarantined {
		t.Fatalf("unexpected result: %+v", res)
	}
	if r := awaitShadowReport(t, f, 1); r.ActiveFailures != 1 || r.Failures != 0 {
		t.Fatalf("unexpected result: %+v", r)
	}
}

// A slow candidate does not delay readers.
func TestShadowQueueOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureOf(t, trappingModule(), resolver.DefaultLimits())
		release := make(chan struct{})
		f.hold = release
		p := f.policy(config.PolicyResolver)
		p.Module = f.sha
		h := f.add(loopingModule())
		assert.OK(t, f.StartShadow("carts", h))
		for i := range 3 * shadowQueue {
			f.enqueueShadow(p, fmt.Append(nil, i), siblings{versions: blindWrites(apples, pears).Versions}, Result{Kind: Single})
		}
		synctest.Wait()
		r, ok := f.Shadow("carts")
		if !ok || r.Dropped < shadowQueue || r.Calls != 0 {
			t.Fatalf("unexpected result: %+v", r)
		}
		big := blindWrites(string(make([]byte, shadowBytes)), pears)
		f.StopShadow("carts")
		assert.OK(t, f.StartShadow("carts", h))
		f.enqueueShadow(p, []byte("big"), siblings{versions: big.Versions}, Result{Kind: Single})
		if r, _ := f.Shadow("carts"); r.Dropped != 1 {
			t.Fatalf("unexpected result: %+v", r)
		}
		f.StopShadow("carts")
		close(release)
	})
}

func TestShadowsAreBounded(t *testing.T) {
	f := newFixture(t)
	for i := range maxShadows {
		assert.OK(t, f.StartShadow(fmt.Sprint("ks", i), f.sha))
	}
	if err := f.StartShadow("one more", f.sha); err == nil {
		t.Error("StartShadow succeeded beyond maxShadows")
	}
	f.PruneShadows(func(keyspace string) bool { return keyspace != "ks3" })
	if err := f.StartShadow("one more", f.sha); err != nil {
		t.Errorf("StartShadow after pruning one: %v", err)
	}
	if err := f.StartShadow("ks0", [32]byte{1}); err != nil {
		t.Errorf("replacing a shadow: %v", err)
	}
}
