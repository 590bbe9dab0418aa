package storm

import (
	"context"
	"time"

	"dynamo/sim/history"
	"dynamo/sim/plan"
)

// checksGC reports whether the run waits for garbage collection and checks its result. With
// the longer settle_after of a planned change, that would take too long.
func (r *run) checksGC() bool {
	return r.plan.Seed%3 == 0 && !r.plan.Has(plan.ReplaceDisks, plan.ReplaceNodes)
}

// gcTimeout is how long garbage collection may take once all keys are old enough.
const gcTimeout = 45 * time.Second

// awaitGC waits until an idle, converged cluster has collected all garbage: tombstones, siblings
// that a lawful resolver can merge, and inactive actors in contexts.
func (r *run) awaitGC(ctx context.Context) error {
	began, k, reason := r.elapsed(), "", ""
	for r.elapsed()-began < r.limits.SettleAfter+gcTimeout+r.plan.Skew() {
		if err := r.sleepUntil(ctx, r.elapsed()+time.Second); err != nil {
			return err
		}
		r.watcher.Scan()
		if k, reason = r.watcher.FindGarbage(); reason == "" {
			r.logf("garbage collection finished after %v", r.elapsed()-began)
			break
		}
	}
	if reason != "" {
		r.violation(history.Collected, k, "garbage remains after %v without writes: %s", r.elapsed()-began, reason)
	}
	if err := r.converge(ctx); err != nil {
		return err
	}
	r.report.Watched.Settled++
	return nil
}
