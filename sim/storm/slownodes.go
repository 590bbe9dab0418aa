package storm

import (
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/sim/plan"
)

// OneNodeAside names the guarantee that this file checks.
const OneNodeAside = "at most one node steps aside, and only if it is slow"

// watchHandOvers counts the nodes that step aside, and checks them, until ctx is done.
func (r *run) watchHandOvers(ctx context.Context, wg *sync.WaitGroup) {
	ids := r.plannedNodes()
	mayBeSlow := r.plan.Has(plan.Slow, plan.Reorder, plan.LossyNetwork)
	wg.Go(func() {
		var before []string
		for jobs.Pause(ctx, 100*time.Millisecond) {
			aside := slicesx.Filter(ids, func(id string) bool {
				n := r.c.Node(id)
				return n != nil && n.APIOptions().Prompt() != nil
			})
			if slices.Equal(aside, before) {
				continue
			}
			before = aside
			r.logf("the nodes that are aside are %v", aside)
			r.handOvers.Add(int64(len(aside)))
			if len(aside) > 1 || (len(aside) == 1 && !mayBeSlow) {
				r.violation(OneNodeAside, "", "%v have stepped aside", aside)
			}
		}
	})
}
