package repair

import (
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
)

// doubt is whether this node's silence counts. After an unclean stop the end of the log may be missing
// without an error (cockroachdb/pebble#4560), so the node first compares itself with every other that it
// can reach.
type doubt struct {
	unsure atomic.Bool
	// since and met belong to the goroutine of anti-entropy.
	since time.Time
	met   map[string]bool
}

// judge ends the doubt once there is nobody left to meet.
func (d *doubt) judge(v *cluster.View, r *Repairer) {
	if !d.unsure.Load() {
		return
	}
	waited := r.o.Now().Sub(d.since)
	for _, m := range v.Holders() {
		met := m.ID == r.o.Self || d.met[m.ID]
		if !met && waited < unsureMost && (waited < awayAfter || r.o.Members.Reachable(m.ID)) {
			return
		}
	}
	d.unsure.Store(false)
	r.o.Logger.Info("compared with the other replicas after an unclean stop", "met", len(d.met), "took", waited)
}

// Unsure reports whether this node may lack what it acknowledged before an unclean stop.
func (r *Repairer) Unsure() bool { return r.refill.pending() || r.doubt.unsure.Load() }
