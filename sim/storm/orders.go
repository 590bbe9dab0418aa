package storm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"dynamo/node/model/causal"
	"dynamo/sim/oracle"
	"dynamo/sim/plan"
	"dynamo/sim/variable"
)

// drawsOrders reports whether a run includes the busy key of package oracle. Its setup needs
// all members. The old keys of an aged
// plan are in the same keyspace.
func drawsOrders(p plan.Plan) bool {
	drawn := rand.New(rand.NewPCG(p.Seed, 0x6f7264)).IntN(2) == 0
	return p.Aged() || (drawn && !p.Has(plan.LateBoot))
}

// Scripts are expensive, so only one in this many runs with the busy key merges it by oracle.Merge3Script.
const merge3Odds = 8

func drawsMerge3(p plan.Plan) bool {
	return drawsOrders(p) && rand.New(rand.NewPCG(p.Seed, 0x6d7233)).IntN(merge3Odds) == 0
}

func (r *run) usesMerge3() bool { return drawsMerge3(r.plan) && r.opts.JavaScript != nil }

// drawsSharedKeys reports whether a run with the busy key also has the shared keys of package oracle. A clock that
// jumps past settle_after makes a key forget the idempotency keys of their calls.
func drawsSharedKeys(p plan.Plan) bool {
	return rand.New(rand.NewPCG(p.Seed, 0x736861)).IntN(8) > 0 && !p.Has(plan.Clock, plan.ClockJump)
}

// drawsEditedKeys reports whether a run with the busy key also has the edited keys of package oracle. Their requests take
// effect in the order of their times, so the clocks must be right.
func drawsEditedKeys(p plan.Plan) bool {
	return rand.New(rand.NewPCG(p.Seed, 0x656469)).IntN(2) == 0 && !p.Skewed() && !p.Has(plan.Clock, plan.ClockJump)
}

// leaseTTL is the TTL of the expiring side keys of package oracle.
const leaseTTL = 8 * time.Second

// paddingBytes makes the documents of some runs just large enough for all kinds of deltas.
const paddingBytes = causal.MinPackedBytes

// prepareOrders creates the keyspace and the clients of the busy key.
func (r *run) prepareOrders(ctx context.Context) error {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6f7265))
	clients := 2 << rng.IntN(4)
	o := oracle.Options{
		Mix: oracle.FullMix(), Seed: r.plan.Seed, Clients: clients,
		// All clients together make at most about eight changes a second.
		Think: time.Duration(clients) * 200 * time.Millisecond, LateBy: r.limits.SettleAfter, RetryFor: r.limits.SettleAfter / 3,
		MinHorizon:       r.minReceiptAge() - clockSlack,
		DamagedDisks:     r.plan.Has(plan.FlipTables, plan.ReadError, plan.HangAll),
		WrongClocks:      r.plan.Skewed(),
		ChangesResolver:  r.plan.Has(plan.Upgrade, plan.Failing, plan.Unlawful),
		FewPrimaries:     r.plan.Has(plan.Resize) || r.replicationFactor() < 3,
		Now:              r.opts.Now,
		Transport:        r,
		Hosts:            func(int) []string { return r.memberIDs() },
		Healthy:          func() bool { return !r.faulty.Load() },
		Network:          r.network,
		MayConflict:      func() bool { return r.mayConflict(orders) },
		MayEraseUnmerged: r.hasLongFaults,
		WrongClocksSince: r.wrongClocksSince,
		Elapsed:          r.elapsed,
		Violation:        func(promise, detail string) { r.violation(promise, orders+"/"+oracle.Key, "%s", detail) },
		Trace: func(line string) {
			r.log.Lock()
			defer r.log.Unlock()
			r.emitLocked(orders + " " + line)
		},
	}
	if r.plan.MajorityClocksCorrect() {
		o.ContextLifetime = r.limits.ContextLifetime - clockSlack
	}
	// A clock that jumps past settle_after makes a key forget its idempotency keys.
	if r.plan.Has(plan.Clock, plan.ClockJump) || rng.IntN(3) == 0 {
		o.Operations = 0
	}
	if !r.plan.Skewed() && !outlastsExpiryGrace(r.plan) {
		o.TTL = leaseTTL
	}
	if rand.New(rand.NewPCG(r.plan.Seed, 0x706164)).IntN(3) == 0 { // a separate stream leaves other choices unchanged
		o.PaddingBytes = paddingBytes
	}
	o.SharedKeys = drawsSharedKeys(r.plan)
	o.Jobs = true
	o.OrderedKeys, o.LibraryKeys = 0.5, 0.5
	o.Connect = r.opts.Connect
	o.ReplicationDelay = 2*r.longestRoundTrip + 50*time.Millisecond
	setup := oracle.Setup
	if r.usesMerge3() {
		setup = oracle.SetupMerge3
		o.AlwaysContext = true
		o.DeletesConflict = rand.New(rand.NewPCG(r.plan.Seed, 0x656d70)).IntN(2) == 0
		if o.DeletesConflict {
			setup = oracle.SetupMerge3WithoutEmpty
		}
		r.logf("%s has a merge3 script, which merges deletes: %t", orders, !o.DeletesConflict)
	}
	o.EditedKeys, o.HasOneTeam = drawsEditedKeys(r.plan) && !o.DeletesConflict, true
	staleWrites := []string{"refuse", "refuse", "keep"}[rng.IntN(3)]
	o.KeepsStaleWrites = staleWrites == "keep"
	r.orders = oracle.New(o)
	options := fmt.Sprintf(`{"ancestors":true,"stale_writes":%q}`, staleWrites)
	r.logf("%s has %d clients, %d bytes of padding and the options %s", orders, clients, o.PaddingBytes, options)
	if err := setup(ctx, r.c, r.memberIDs(), options); err != nil {
		return err
	}
	if err := r.orders.Prepare(ctx); err != nil {
		return err
	}
	if r.plan.Aged() {
		return r.createOldKeys(ctx)
	}
	return nil
}

// markUnmergedOrders tells the watcher which keys of package oracle still have siblings. The oracle
// decides whether that is a violation.
func (r *run) markUnmergedOrders(ctx context.Context) {
	keys := r.orders.UnmergedSideKeys(ctx, r.memberIDs()[0])
	if !r.orders.Verify(ctx, r.memberIDs()) {
		keys = append(keys, oracle.Key)
	}
	for _, key := range keys {
		r.watcher.MarkUnmergeable(orders, key)
	}
}

// resolverConfig returns the configuration of the workload's resolver module.
func (w workload) resolverConfig() []byte {
	switch w.keyspace {
	case orders:
		return []byte(oracle.Rules)
	case variable.Rules:
		return []byte(variable.MergeRules)
	}
	return nil
}
