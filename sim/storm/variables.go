package storm

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dynamo/sim/oracle"
	"dynamo/sim/plan"
	"dynamo/sim/variable"
)

// CoverageSeeds is the size from which a campaign must have tried each kind of write under each of its
// kinds of fault.
const CoverageSeeds = 100

// Scripts and late retries are expensive, so only one in this many runs has them.
const scriptOdds, lateRetryOdds = 32, 6

// drawsVariables reports whether a run has keys with one writer. Their setup needs all members.
func drawsVariables(p plan.Plan) bool {
	return rand.New(rand.NewPCG(p.Seed, 0x6f776f)).IntN(2) == 0 && !p.Has(plan.LateBoot)
}

// slowDownVariables lowers the rate of their writes until resume is called.
func (r *run) slowDownVariables(factor int) (resume func()) {
	if r.variables == nil {
		return func() {}
	}
	return r.variables.SlowDown(factor)
}

// prepareVariables creates the keyspaces and the writers of package variable.
func (r *run) prepareVariables(ctx context.Context) error {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6f776e))
	o := variable.Options{
		Seed:         r.plan.Seed,
		Plain:        []string{variable.Siblings},
		Script:       rng.IntN(scriptOdds) == 0 && r.opts.JavaScript != nil,
		LateRetries:  rng.IntN(lateRetryOdds) == 0,
		Retention:    r.limits.ContextLifetime - clockSlack,
		ClockError:   clockError(r.plan),
		NoFallbacks:  r.plan.Nodes == 3 && !r.plan.Has(plan.Join, plan.Leave, plan.Replace, plan.Remove, plan.ReplaceNodes, plan.Resize),
		FewPrimaries: r.plan.Has(plan.Resize) || r.replicationFactor() < 3,
		DamagedDisks: r.plan.Has(plan.FlipTables, plan.ReadError, plan.HangAll),
		HadFullDisk:  r.hadFullDisk,
		Transport:    r,
		Hosts:        r.memberIDs,
		Disturbed:    r.isDisturbed,
		MayConflict:  r.mayConflict,
		Now:          r.opts.Now,
		Elapsed:      r.elapsed,
		Violation:    func(promise, key, detail string) { r.violation(promise, key, "%s", detail) },
		Trace: func(line string) {
			r.log.Lock()
			defer r.log.Unlock()
			r.emitLocked(line)
		},
	}
	if rng.IntN(3) > 0 && !r.plan.Skewed() {
		o.Plain = []string{variable.LWW}
	}
	r.variables = variable.New(o)
	return r.variables.Setup(ctx)
}

// isDisturbed reports whether a fault is active or just over, or a member is still recovering from one.
func (r *run) isDisturbed() bool {
	return r.network() != oracle.Connected || slices.ContainsFunc(r.memberIDs(), func(id string) bool {
		n := r.c.Node(id)
		return n == nil || n.Recovering() || n.MissesWrites()
	})
}

// clockError returns how wrong a clock can be during a plan.
func clockError(p plan.Plan) time.Duration {
	total := p.Skew()
	for _, f := range p.Faults {
		if f.Kind == plan.ClockStep {
			total += f.Offset.Abs()
		}
	}
	return total
}

// countFault counts fault i, which begins now. Writes count as made under it until endCountedFaults finds
// that it is not active.
func (r *run) countFault(i int) {
	kind := r.plan.Faults[i].Kind
	r.report.Faults[kind]++
	// An unlawful resolver has a keyspace of its own, because it promises no value.
	if r.variables != nil && kind != plan.Unlawful {
		r.nemesis.counted[i] = r.variables.BeginFault(string(kind))
	}
}

// endCountedFaults tells package variable which faults have ended.
func (r *run) endCountedFaults() {
	for i, end := range r.nemesis.counted {
		if !r.nemesis.active[i] {
			end()
			delete(r.nemesis.counted, i)
		}
	}
}

// finishVariableWrites waits for the last answers, and sends the late retries. The replicas must have converged.
func (r *run) finishVariableWrites(ctx context.Context) error {
	if r.variables == nil {
		return nil
	}
	return r.whileRestarting(ctx, func() {
		r.variables.Drain()
		r.variables.RetryLate(ctx, r.limits.SettleAfter-clockSlack)
	})
}

// verifyVariables compares the keys of package variable with their copies.
func (r *run) verifyVariables(ctx context.Context) error {
	if r.variables == nil {
		return nil
	}
	return r.whileRestarting(ctx, func() { r.variables.Verify(ctx) })
}

// whileRestarting calls wait, and meanwhile restarts the nodes that have a fatal error. Some requests are
// not answered until all primaries are up.
func (r *run) whileRestarting(ctx context.Context, wait func()) error {
	done := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer close(done)
		wait()
	})
	for {
		select {
		case <-done:
			return nil
		case id := <-r.fatal:
			if err := r.restartFailed(ctx, id); err != nil {
				return err
			}
		}
	}
}
