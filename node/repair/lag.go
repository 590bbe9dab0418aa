package repair

import (
	"context"
	"time"

	"dynamo/node/health"
)

// lagTracker finds a time before which this node has received every write of its keys. A write may
// wait in a hint, so that takes two steps: the members report their oldest hints, and then a complete
// anti-entropy pass fetches what has reached the other primaries. It is not safe for concurrent use.
type lagTracker struct {
	// No write from before handedOff was in a hint at the time checked.
	handedOff, checked time.Time
	// received is the result.
	received time.Time
}

// Lag returns for how long this node may have missed writes, but at most SettleAfter. The result
// shrinks over repeated calls, which must not be concurrent.
func (r *Repairer) Lag(ctx context.Context) time.Duration {
	t := &r.lag
	if began := r.exchanges.get().CleanBegan; t.checked.IsZero() || began.After(t.checked) {
		t.received = t.handedOff
		if at, ok := r.handedOffBefore(ctx); ok {
			t.handedOff, t.checked = at, r.opts.Now()
		}
	}
	if t.received.IsZero() {
		return r.opts.SettleAfter
	}
	return min(r.opts.Age(t.received), r.opts.SettleAfter)
}

// handedOffBefore returns the time of the cluster's oldest hint, or the present if there is none. ok
// is false unless all members answer.
func (r *Repairer) handedOffBefore(ctx context.Context) (at time.Time, ok bool) {
	var members []string
	for _, m := range r.opts.View().Holders() {
		if members = append(members, m.ID); m.ID != r.opts.Self && !r.opts.Members.Reachable(m.ID) {
			return at, false
		}
	}
	now := r.opts.Now()
	var oldest float64
	for _, m := range health.Collect(ctx, r.opts.Transport, members).Nodes {
		if m.HealthReport == nil {
			return at, false
		}
		for _, h := range m.Hints {
			oldest = max(oldest, h.OldestSeconds)
		}
	}
	return now.Add(-time.Duration(oldest * float64(time.Second))), true
}
