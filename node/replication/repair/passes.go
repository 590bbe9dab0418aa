package repair

import (
	"context"
	"time"

	"dynamo/node/base/jobs"
)

const (
	// Passes are a tenth of settle_after apart, within these bounds.
	minPassInterval, maxPassInterval = time.Second, 10 * time.Minute
	// paceKeys is the maximum number of keys charged to the throttle in one Wait. The throttle serves
	// waiters in order, so one large request would delay hinted handoff and anti-entropy.
	paceKeys = 64
)

// passes schedules and throttles the jobs that go over this node's keys: garbage collection and
// checkpoints.
type passes struct {
	ctx      context.Context
	interval time.Duration
	throttle *Throttle
	jitter   func(time.Duration) time.Duration
}

func (r *Repairer) passes() passes {
	interval := min(max(r.opts.SettleAfter/10, minPassInterval), maxPassInterval)
	return passes{ctx: r.ctx, interval: interval, throttle: r.throttle, jitter: r.jitter}
}

// run calls pass at jittered intervals until p.ctx is done.
func (p passes) run(j *jobs.Job, pass func()) {
	for pause := p.interval + p.jitter(p.interval); jobs.Pause(p.ctx, pause); pause = p.interval/2 + p.jitter(p.interval) {
		j.Work(pass)
	}
}

// pace waits until the throttle allows the work on a number of keys.
func (p passes) pace(keys int) {
	for ; keys > 0; keys -= paceKeys {
		if p.throttle.Wait(p.ctx, min(keys, paceKeys)*objectCost) != nil {
			return
		}
	}
}
