package conflict

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// merges returns the counters of a module without those of its checks.
func (f *fixture) merges(sha [32]byte) CallStats {
	return f.Module(sha).ByPurpose[resolver.PurposeMerge]
}

func TestEveryCallIsCounted(t *testing.T) {
	module, err := os.ReadFile("../../../plugins/wasm/cart.wasm")
	assert.OK(t, err)
	// The failures by purpose are those of check, merge, update, validate and try.
	type failures = [resolver.NumPurposes]uint64
	for _, c := range []struct {
		name, value, operation string
		timeout                time.Duration
		want                   failures
	}{
		{"valid", pears, `{"add":{"tea":1}}`, time.Hour, failures{}},
		{"refused", "no cart", "no operation", time.Hour, failures{0, 1, 0, 0, 1}},
		// The first merge that times out is repeated, to measure its CPU time.
		{"timeout", pears, `{"add":{"tea":1}}`, time.Nanosecond, failures{1, 2, 1, 1, 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			limits := resolver.DefaultLimits()
			limits.Timeout = c.timeout
			f := newFixtureOf(t, module, limits)
			var reportedCalls, reportedFailures uint64
			f.opts.OnCall = func(string, time.Duration) { reportedCalls++ }
			f.opts.OnFailure = func(string) { reportedFailures++ }
			ctx, p, key := t.Context(), f.policy(config.PolicyResolver), []byte("k")
			m, err := f.Load(ctx, f.sha)
			assert.OK(t, err)

			// Only the counters matter, not the results.
			o, value := blindWrites(apples, c.value), causal.Value{Bytes: []byte(c.value)}
			f.Merge(ctx, PathRead, p, key, o)
			f.Merge(ctx, PathTry, p, key, o)
			_, _ = f.Update(ctx, p, key, value, causal.Value{Bytes: []byte(c.operation)}, "ann/1")
			_ = f.CheckValue(ctx, p, key, value)
			_, _, _ = m.Merge(ctx, request(p.Keyspace, key, siblings{versions: o.Versions}), 0) // as package laws does

			totals := f.Totals()
			if totals.Calls != m.Calls() || reportedCalls != m.Calls() {
				t.Errorf("counted %d and reported %d of %d calls", totals.Calls, reportedCalls, m.Calls())
			}
			for purpose := range resolver.NumPurposes {
				got := totals.ByPurpose[purpose]
				lacksFuel := got.Fuel == 0 && got.Failures == 0
				if got.Calls == 0 || lacksFuel || got.Failures != c.want[purpose] {
					t.Errorf("%s: got %+v, want calls, fuel and %d failures", purpose, got, c.want[purpose])
				}
			}
			var byPath uint64
			for _, n := range totals.PathFailures {
				byPath += n
			}
			if byPath != totals.Failures {
				t.Errorf("the failures by path are %v, want a sum of %d", totals.PathFailures, totals.Failures)
			}
			// Alerts and the console's warning are about merges only.
			merges, tries := c.want[resolver.PurposeMerge], c.want[resolver.PurposeTry]
			if health := totals.MergeCounts(); reportedFailures != merges || health.Failures != merges+tries {
				t.Errorf("OnFailure was called %d times, and the health report has %+v", reportedFailures, health)
			}
		})
	}
}

func TestValidationOutOfFuelIsCounted(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Fuel = 100_000
	f := newFixtureOf(t, loopingModule(), limits)
	err := f.CheckValue(t.Context(), f.policy(config.PolicyResolver), []byte("k"), causal.Value{Bytes: []byte(apples)})
	if got := f.Module(f.sha); err == nil || got.Errors["fuel"] != 1 || got.Fuel < limits.Fuel {
		t.Errorf("got %v and %+v, want one failure by fuel", err, got)
	}
}

func TestAbandonedMergeIsNoFailure(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Fuel, limits.Timeout = 1<<50, time.Hour
	f := newFixtureOf(t, loopingModule(), limits)
	var log bytes.Buffer
	f.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	f.opts.OnFailure = func(string) { t.Error("the merge was reported as failed") }
	p := f.policy(config.PolicyResolver)
	_, err := f.Load(t.Context(), f.sha)
	assert.OK(t, err)
	for i := range 2 * maxConsecutiveFailures {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Duration(i%3)*time.Millisecond, cancel)
		if res := f.Merge(ctx, PathRead, p, []byte{byte(i)}, blindWrites(apples, pears)); res.Kind != Conflict {
			t.Fatalf("got %+v, want the siblings", res)
		}
	}
	totals := f.Totals()
	if totals.Failures > 0 || totals.PathFailures["read"] > 0 || log.Len() > 0 || f.Quarantined(p) != nil {
		t.Errorf("got %+v, the quarantine %v and the log %q", totals, f.Quarantined(p), &log)
	}
}
