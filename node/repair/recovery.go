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
	// since is when the recovery began, and synced has the members with which a sweep has exchanged votes and
	// objects since. Both are owned by the anti-entropy goroutine.
	since  time.Time
	synced map[string]bool
}

// finishRecoveryIfDone ends recovery once every member has been synchronized or has timed out.
func (r *Repairer) finishRecoveryIfDone(v *cluster.View) {
	state := &r.recovery
	if !state.active.Load() {
		return
	}
	waited := r.opts.Now().Sub(state.since)
	for _, m := range v.Holders() {
		if m.ID == r.opts.Self || state.synced[m.ID] {
			continue
		}
		// A member that is up may not have answered yet just after the start.
		mayBeUp := waited < unreachableTimeout || r.opts.Members.Responding(m.ID)
		if mayBeUp && waited < recoveryTimeout {
			return
		}
	}
	state.active.Store(false)
	r.opts.Logger.Info("recovery finished: synchronized with the other replicas", "met", len(state.synced), "took", waited)
}

// Recovering reports whether this node is recovering and may lack writes that it acknowledged.
func (r *Repairer) Recovering() bool { return r.refill.pending() || r.recovery.active.Load() }
