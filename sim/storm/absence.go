package storm

import (
	"context"
	"slices"
	"time"

	"dynamo/node/model/clock"
	"dynamo/sim/plan"
)

// smallHistoryBytes is history_bytes in a plan with SmallHistory. One burst of writes to an old key exceeds it.
const smallHistoryBytes = 8 << 10

// minReceiptAge returns the time for which nodes keep receipts even without space, or 0 for the default.
func (r *run) minReceiptAge() time.Duration {
	switch {
	case r.plan.SmallHistory && !drawsVariables(r.plan): // The late retries of package variable state no age.
		return r.limits.SettleAfter / 2
	case r.plan.Aged():
		return r.limits.SettleAfter
	}
	return 0
}

func (r *run) absenceTime(f plan.Fault) time.Duration {
	return r.limits.SettleAfter * time.Duration(f.Percent) / 100
}

// expiryDelay bounds how much later than usual the replicas drop an expired value, and watchers get its event. A node
// cannot tell a long absence from a jump of the clocks, so it keeps to the time that it had saved. New disks may adopt
// that time, and so all replicas of a key can be late.
func (r *run) expiryDelay() (delay time.Duration) {
	for _, f := range r.plan.Faults {
		if f.Kind == plan.Absence {
			delay += clock.CheckpointInterval + detectionDelay + r.absenceTime(f)
		}
	}
	return delay
}

// runAbsence executes fault i, an Absence or a LongCut. Only the old keys get requests meanwhile, which keeps
// a long absence cheap.
func (r *run) runAbsence(ctx context.Context, i int) error {
	resume, err := r.endFaultsAndPauseClients(ctx)
	if err != nil {
		return err
	}
	defer resume()
	if err := r.convergeAndSync(ctx); err != nil {
		return err
	}
	primaries, err := r.oldKeys.Primaries(ctx)
	if err != nil || len(primaries) < 3 {
		r.logf("skip fault: the old keys have the primaries %v: %v", primaries, err)
		return nil
	}
	f := r.plan.Faults[i]
	absent, present := primaries[i%3], primaries[(i+1)%3]
	side := []string{absent}
	fallbacks := slices.DeleteFunc(slices.Clone(r.memberIDs()), func(id string) bool { return slices.Contains(primaries, id) })
	if f.Kind == plan.LongCut && len(fallbacks) > 0 {
		side = append(side, fallbacks[0])
	}
	r.logf("begin %s: %v", f, side)
	r.countFault(i)

	r.oldKeys.Fork(ctx, absent, func() { r.cutOff(i, side) })
	if f.Kind == plan.Absence {
		r.nemesis.absent = absent
		if err := r.crash(ctx, 0, absent); err != nil {
			return err
		}
	}
	if err := r.sleep(ctx, detectionDelay); err != nil {
		return err
	}
	if len(side) > 1 {
		r.oldKeys.BurstVia(ctx, absent)
	}
	r.oldKeys.BurstVia(ctx, present)
	if err := r.sleep(ctx, r.absenceTime(f)); err != nil {
		return err
	}

	r.logf("end %s", f)
	r.nemesis.absent = ""
	if err := r.convergeAndSync(ctx); err != nil {
		return err
	}
	r.oldKeys.RetryLate(ctx)
	return nil
}

// cutOff begins fault i as a network partition between some nodes and all others.
func (r *run) cutOff(i int, nodes []string) {
	r.noteFault(r.plan.Faults[i])
	r.nemesis.active[i] = true
	r.nemesis.cutOff = nodes
	r.applyFaults()
}
