package storm

import (
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/sim/oracle"
	"dynamo/sim/plan"
)

// Simulating days would cost hours, because the nodes' jobs run every second. A run has a short
// settle_after instead, which stands for a day: nodes derive all their retention periods from it.

// extraRetention returns how much longer than usual a run keeps history. The history from before a planned
// change or a clock step must last until that is over, or it could not be checked.
func extraRetention(p plan.Plan) time.Duration {
	switch {
	case p.Has(plan.ReplaceNodes):
		return 28 * time.Second
	case p.Has(plan.ReplaceDisks):
		return 14 * time.Second
	case p.Has(plan.ClockStep):
		return 4 * time.Second
	}
	return 0
}

// planClock is the time of the plan. It stands still during the steps of plan.AgedKinds, so that the
// faults after them keep their distances. It is safe for concurrent use.
type planClock struct {
	sync.Mutex
	// delay is how far the plan's time is behind that of the run.
	delay time.Duration
	// stopped is set while the time stands still at stoppedAt.
	stopped   bool
	stoppedAt time.Duration
}

// planTime returns the current time of the plan.
func (r *run) planTime() time.Duration {
	r.planClock.Lock()
	defer r.planClock.Unlock()
	if r.planClock.stopped {
		return r.planClock.stoppedAt
	}
	return r.elapsed() - r.planClock.delay
}

// stopPlanTime stops the plan's time until resume is called.
func (r *run) stopPlanTime() (resume func()) {
	now := r.planTime()
	r.planClock.Lock()
	defer r.planClock.Unlock()
	r.planClock.stopped, r.planClock.stoppedAt = true, now
	return func() {
		r.planClock.Lock()
		defer r.planClock.Unlock()
		r.planClock.stopped, r.planClock.delay = false, r.elapsed()-now
	}
}

// sleepUntilPlanTime is like sleepUntil for a time of the plan.
func (r *run) sleepUntilPlanTime(ctx context.Context, at time.Duration) error {
	return r.sleep(ctx, at-r.planTime())
}

// createOldKeys creates the keys that the steps of an aged plan write and check.
func (r *run) createOldKeys(ctx context.Context) (err error) {
	r.oldKeys, err = r.orders.NewOldKeys(ctx, oracle.OldKeyOptions{
		Now:             r.opts.Now,
		HistoryLifetime: r.limits.ContextLifetime - time.Second,
		ReceiptLifetime: r.limits.SettleAfter - clockSlack,
		SettleAfter:     r.limits.SettleAfter,
	})
	return err
}

// runAgedStep executes fault i, which is one of plan.AgedKinds.
func (r *run) runAgedStep(ctx context.Context, i int) error {
	resume := r.stopPlanTime()
	defer resume()
	f := r.plan.Faults[i]
	switch f.Kind {
	case plan.PrimaryCut:
		return r.cutOffPrimaries(ctx, i)
	case plan.Absence, plan.LongCut:
		return r.runAbsence(ctx, i)
	}
	if err := r.recoverFully(ctx); err != nil {
		return err
	}
	r.logf("begin %s", f)
	defer r.logf("end %s", f)
	r.countFault(i)
	if f.Kind == plan.Age {
		return r.age(ctx, r.limits.SettleAfter*time.Duration(f.Percent)/100+jobInterval)
	}
	defer r.slowDown()()
	switch f.Kind {
	case plan.ReplaceDisks:
		return r.replaceDisks(ctx, f)
	case plan.ReplaceNodes:
		return r.replaceNodes(ctx, f)
	default:
		return r.stepClocks(ctx, f)
	}
}

// recoverFully ends all faults, and waits with paused clients until no disk has the only copy of anything.
func (r *run) recoverFully(ctx context.Context) error {
	resume, err := r.endFaultsAndPauseClients(ctx)
	if err != nil {
		return err
	}
	defer resume()
	return r.convergeAndSync(ctx)
}

const (
	// jobInterval is a little more than the intervals at which nodes trim their version logs and read each
	// other's clocks.
	jobInterval = 5500 * time.Millisecond
	// busyInterval is the time between the writes to the busy old key while the cluster ages.
	busyInterval = 4 * time.Second
	// The factors by which clients slow down while the cluster ages, and during the other long steps. At
	// their full rate, those steps would take most of the CPU time of a run.
	agingSlowdown, stepSlowdown = 20, 5
)

// slowDown lowers the rate of requests until resume is called. Conditional writes keep theirs.
func (r *run) slowDown() (resume func()) {
	r.slow.Store(true)
	resumeOrders := r.orders.SlowDown(stepSlowdown)
	resumeVariables := r.slowDownVariables(stepSlowdown)
	return func() {
		resumeVariables()
		r.slow.Store(false)
		resumeOrders()
	}
}

// age lets time pass. Only the clients of the packages oracle and variable go on, at a low rate, so that their keys stay
// busy while all others become idle.
func (r *run) age(ctx context.Context, length time.Duration) error {
	r.pauseClients()
	defer r.resumeClients()
	if r.conditions != nil {
		defer r.conditions.Pause()()
	}
	defer r.orders.SlowDown(agingSlowdown)()
	defer r.slowDownVariables(agingSlowdown)()
	for end := r.elapsed() + length; r.elapsed() < end; {
		if err := r.sleepUntil(ctx, min(r.elapsed()+busyInterval, end)); err != nil {
			return err
		}
		r.oldKeys.WriteBusyKey(ctx)
	}
	r.oldKeys.RetryLate(ctx)
	return nil
}

// detectionDelay is how long the nodes need to detect a network partition.
const detectionDelay = 1200 * time.Millisecond

// cutOffPrimaries begins fault i, a PrimaryCut.
func (r *run) cutOffPrimaries(ctx context.Context, i int) error {
	f := r.plan.Faults[i]
	primaries, err := r.oldKeys.Primaries(ctx)
	others := slices.DeleteFunc(slices.Clone(r.memberIDs()), func(id string) bool { return slices.Contains(primaries, id) })
	if err != nil || len(others) == 0 {
		r.logf("skip fault: no member is known not to be a primary: %v", err)
		return nil
	}
	r.logf("begin %s: %v", f, primaries)
	r.countFault(i)
	r.cutOff(i, primaries)
	if err := r.sleep(ctx, detectionDelay); err != nil {
		return err
	}
	// Retries must not make the partition much longer than the plan says; see outlastsExpiryGrace.
	ctx, cancel := context.WithTimeout(ctx, detectionDelay)
	defer cancel()
	count := r.oldKeys.WriteVia(ctx, others[i%len(others)])
	r.logf("the side without a primary has acknowledged %d writes to old keys", count)
	if (r.plan.Seed+uint64(i))%2 == 0 {
		r.oldKeys.WriteVia(ctx, primaries[0])
	}
	return nil
}

// stepClocks sets clocks wrong by days and corrects them. Nothing may be deleted early because of that.
func (r *run) stepClocks(ctx context.Context, f plan.Fault) error {
	r.oldKeys.RecordHistory(ctx, 1)
	r.noteWrongClocks(r.elapsed() + 2*jobInterval + clockSlack)
	for _, offset := range []time.Duration{f.Offset, 0} {
		for _, id := range f.Nodes {
			r.c.SetClock(id, offset, 0)
		}
		if err := r.sleep(ctx, jobInterval); err != nil {
			return err
		}
	}
	r.oldKeys.CheckHistory(ctx)
	return r.sleep(ctx, clockSlack)
}
