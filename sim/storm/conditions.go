package storm

import (
	"context"
	"math/rand/v2"
	"time"

	"dynamo/sim/linear"
	"dynamo/sim/plan"
)

// drawConditions returns the keyspace of package linear in a run, or "" if the run has none. Its
// setup needs all members.
func drawConditions(p plan.Plan) string {
	rng := rand.New(rand.NewPCG(p.Seed, 0x636173))
	if rng.IntN(3) == 0 || p.Has(plan.LateBoot) {
		return ""
	}
	return linear.Keyspaces()[rng.IntN(len(linear.Keyspaces()))]
}

// prepareConditions creates the keyspace and the clients of conditional writes.
func (r *run) prepareConditions(ctx context.Context, keyspace string) error {
	o := linear.Options{
		Seed: r.plan.Seed, Keyspaces: []string{keyspace}, Clients: 4, Think: 800 * time.Millisecond, RetryFor: r.limits.SettleAfter / 3,
		WrongClocks:  r.plan.Skewed(),
		DamagedDisks: r.plan.Has(plan.FlipTables, plan.ReadError, plan.HangAll),
		Transport:    r,
		Hosts:        r.memberIDs,
		// Between distant zones, a write that waits for several others can time out.
		Stable:    func() bool { return !r.faulty.Load() && !r.distant },
		Elapsed:   r.elapsed,
		Violation: func(promise, key, detail string) { r.violation(promise, key, "%s", detail) },
		Trace: func(line string) {
			r.log.Lock()
			defer r.log.Unlock()
			r.emitLocked(line)
		},
	}
	if r.plan.Has(plan.Resize) || r.replicationFactor() < 3 {
		o.Query = "?sloppy=false&w=all" // Otherwise two primaries do not vote.
	}
	r.conditions = linear.New(o)
	return r.conditions.Setup(ctx)
}
