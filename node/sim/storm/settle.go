package storm

import (
	"context"
	"time"

	"dynamo/node/sim/history"
)

// settles says whether the run goes on until all is forgotten that may be.
func (r *run) settles() bool { return r.plan.Seed%3 == 0 }

// settlePatience is how long the settle rounds may take once every key has been quiet for long enough.
const settlePatience = 45 * time.Second

// settle waits, with the cluster whole and nobody writing, until the settle rounds have forgotten what they may: then no
// tombstones are left, no siblings that a lawful resolver merges, and no actors in contexts that write no more.
func (r *run) settle(ctx context.Context) error {
	began, k, why := r.since(), "", ""
	for r.since()-began < settleAfter+settlePatience+r.plan.Skew() {
		if err := r.until(ctx, r.since()+time.Second); err != nil {
			return err
		}
		r.watcher.Look()
		if k, why = r.watcher.Unsettled(); why == "" {
			r.note("settled after %v", r.since()-began)
			break
		}
	}
	if why != "" {
		r.violation(history.Collected, k, "not after %v of quiet: %s", r.since()-began, why)
	}
	if err := r.becomeWhole(ctx); err != nil {
		return err
	}
	r.report.Watched.Settled++
	return nil
}
