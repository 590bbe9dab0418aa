package conflict

import (
	"context"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

func TestRetryFindsResultOfInterruptedCheck(t *testing.T) {
	for want, f := range map[string]*fixture{"": newFixture(t), CodeUnlawful: newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())} {
		p := f.policy(config.PolicyResolver)
		p.KeyViolation = true
		m, err := f.Load(t.Context(), p.Module)
		assert.OK(t, err)
		in := siblings{versions: canonical(blindWrites(apples, pears).Versions), ancestor: causal.Ancestor{Known: true}}

		ctx, cancel := context.WithCancel(t.Context())
		f.opts.OnCall = func(string, time.Duration) { cancel() } // the request ends between the merge and its check
		if got := f.cachedMerge(ctx, PathRead, p, m, []byte("k"), in); got.code != CodePending {
			t.Fatalf("the interrupted request got the code %q, want %q", got.code, CodePending)
		}
		f.modules.wg.Wait()
		calls := m.Calls()
		if got := f.cachedMerge(t.Context(), PathRead, p, m, []byte("k"), in); got.code != want || m.Calls() != calls {
			t.Errorf("the retry got the code %q after %d calls, want %q and no call", got.code, m.Calls()-calls, want)
		}
	}
}

func TestRequestDoesNotWaitForLongCheck(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	p := f.policy(config.PolicyResolver)
	m, err := f.Load(t.Context(), p.Module)
	assert.OK(t, err)
	in := siblings{versions: canonical(blindWrites("a", strings.Repeat("b", maxInlineCheckBytes)).Versions)}
	merged := f.run(t.Context(), p, m, nil, in)

	ctx, cancel := context.WithCancel(t.Context())
	resume := make(chan struct{})
	f.opts.OnCall = func(string, time.Duration) {
		cancel()
		<-resume
	}
	first := f.cachedCheck(ctx, PathRead, p, m, nil, in, merged)
	close(resume)
	retry := f.cachedCheck(t.Context(), PathRead, p, m, nil, in, merged)
	if first.code != CodePending || retry.code != CodeUnlawful || m.Calls() != 2 {
		t.Errorf("got the codes %q and %q after %d calls, want one merge and one check", first.code, retry.code, m.Calls())
	}
}

func TestBackgroundChecksAreLimited(t *testing.T) {
	m := newModules(Options{}, nil)
	ended := make(chan mergeID, 4*maxBackgroundChecks)
	for i := range cap(ended) {
		id := mergeID{byte(i / 2)}
		m.startCheck(id, func(ctx context.Context) mergeResult {
			<-ctx.Done()
			ended <- id
			return mergeResult{}
		})
	}
	assert.OK(t, m.close(t.Context()))
	if len(ended) != maxBackgroundChecks {
		t.Errorf("%d checks have run and ended, want %d", len(ended), maxBackgroundChecks)
	}
}

func TestOversizedTrialIsNotChecked(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	p := f.policy(config.PolicyResolver)
	p.KeyViolation, p.MaxValueBytes = true, 100
	for size, want := range map[int]string{100: CodeUnlawful, 101: ""} {
		res, err := f.Try(t.Context(), p, []byte("k"), causal.Ancestor{}, []causal.Value{{Bytes: []byte("a")}, {Bytes: make([]byte, size)}})
		if err != nil || res.Code != want {
			t.Errorf("%d bytes: got the code %q, %v; want %q", size, res.Code, err, want)
		}
	}
}
