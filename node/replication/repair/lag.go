package repair

import (
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/cluster/reporting"
	"dynamo/node/storage/store"
)

// lagTracker finds a time before which this node has received every write of its keys. Expiry needs that: a
// write that is still on its way may renew a value that looks expired here.
//
// A write may wait in a hint, so it takes two steps. First all members report the age of their oldest hint. If
// that is from 10:00, every earlier write has reached a primary. Then an anti-entropy pass, which must begin
// after the reports, fetches those writes from the other primaries. The result is 10:00.
type lagTracker struct {
	// lastPass is written by anti-entropy. The other fields belong to the caller of Lag.
	lastPass atomic.Pointer[pass]
	// checked is when the members last reported their hints. handedOff is the time of the oldest one then.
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

// recordPass notes a finished pass with all peers. It ignores a pass that cannot tell which trees may still
// differ.
func (r *Repairer) recordPass(began time.Time, peers []*peerComparison) {
	p := &pass{began: began, failed: make(map[store.TreeID]bool)}
	for _, m := range peers {
		if _, corrupt := r.corruptPeers.Load(m.node); corrupt || m.mu.failedAll {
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
	passSinceCheck := !t.checked.IsZero() && last != nil && last.began.After(t.checked)
	if passSinceCheck {
		t.received = t.handedOff
		t.failed = last.failed
	}
	// Do not ask again before such a pass, or frequent calls would keep any pass from counting.
	if passSinceCheck || t.checked.IsZero() {
		if at, ok := r.handedOffBefore(ctx); ok {
			t.handedOff = at
			t.checked = r.opts.Now()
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
	for _, m := range reporting.CollectHealth(ctx, r.opts.Transport, members).Nodes {
		if m.HealthReport == nil {
			return at, false
		}
		for _, h := range m.Hints {
			oldest = max(oldest, h.OldestSeconds)
		}
	}
	return now.Add(-time.Duration(oldest * float64(time.Second))), true
}
