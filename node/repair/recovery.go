package repair

import (
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
)

// recovery tracks whether this node may have lost acknowledged writes. After an unclean shutdown,
// the tail of the log can be missing without an error (cockroachdb/pebble#4560). The node's reads
// do not count toward R until it has synchronized with every reachable replica.
type recovery struct {
	active atomic.Bool
	// since and synced are owned by the anti-entropy goroutine.
	since  time.Time
	synced map[string]bool
}

// finishIfDone ends recovery once every member has been synchronized or has timed out.
func (d *recovery) finishIfDone(v *cluster.View, r *Repairer) {
	if !d.active.Load() {
		return
	}
	waited := r.opts.Now().Sub(d.since)
	for _, m := range v.Holders() {
		synced := m.ID == r.opts.Self || d.synced[m.ID]
		if !synced && waited < recoveryTimeout && (waited < unreachableTimeout || r.opts.Members.Responding(m.ID)) {
			return
		}
	}
	d.active.Store(false)
	r.opts.Logger.Info("recovery finished: synchronized with the other replicas", "met", len(d.synced), "took", waited)
}

// Recovering reports whether this node is recovering and may lack writes that it acknowledged.
func (r *Repairer) Recovering() bool { return r.refill.pending() || r.recovery.active.Load() }
