package repair

import (
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/health"
	"dynamo/node/store"
)

// lagTracker finds a time before which this node has received every write of its keys. A write may
// wait in a hint, so that takes two steps: the members report their oldest hints, and then an
// anti-entropy pass fetches what has reached the other primaries.
type lagTracker struct {
	// lastPass is written by anti-entropy. The other fields belong to the caller of Lag.
	lastPass atomic.Pointer[pass]
	// No write from before handedOff was in a hint at the time checked.
	handedOff, checked time.Time
	// received is the result, for all trees but those in failed.
	received time.Time
	failed   map[store.TreeID]bool
}

// pass describes an anti-entropy pass that has compared all trees with all other replicas.
type pass struct {
	began time.Time
	// failed are the trees that may still differ. Full disks cannot exchange theirs until expiry has
	// freed space in the others.
	failed map[store.TreeID]bool
}

// recordPass notes a finished pass with all peers, unless it has left unknown trees out.
func (r *Repairer) recordPass(began time.Time, peers []*peerComparison) {
	p := &pass{began: began, failed: make(map[store.TreeID]bool)}
	for _, m := range peers {
		if _, skipped := r.skipped.Load(m.node); skipped || m.mu.failedAll {
			return
		}
		for _, id := range m.mu.failedTrees {
			p.failed[id] = true
		}
	}
	r.lag.lastPass.Store(p)
}

// Lag returns for how long this node may have missed the writes of a tree, but at most SettleAfter.
// The results shrink over repeated calls, which must not be concurrent.
func (r *Repairer) Lag(ctx context.Context) func(store.TreeID) time.Duration {
	t := &r.lag
	last := t.lastPass.Load()
	passed := !t.checked.IsZero() && last != nil && last.began.After(t.checked)
	if passed {
		t.received, t.failed = t.handedOff, last.failed
	}
	if passed || t.checked.IsZero() {
		if at, ok := r.handedOffBefore(ctx); ok {
			t.handedOff, t.checked = at, r.opts.Now()
		}
	}
	return func(id store.TreeID) time.Duration {
		if t.received.IsZero() || t.failed[id] {
			return r.opts.SettleAfter
		}
		return min(r.opts.Now().Sub(t.received), r.opts.SettleAfter)
	}
}

// handedOffBefore returns the time of the cluster's oldest hint, or the present if there is none. ok
// is false unless all members answer.
func (r *Repairer) handedOffBefore(ctx context.Context) (at time.Time, ok bool) {
	var members []string
	for _, m := range r.opts.View().Holders() {
		members = append(members, m.ID)
		if m.ID != r.opts.Self && !r.opts.Members.Reachable(m.ID) {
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
