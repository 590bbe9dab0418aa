package repair

import (
	"sync"
	"sync/atomic"
)

// refill tracks the progress of a node that started without data. Recovery times out so that reads
// stay available, but a count of copies needs to know what was really fetched.
type refill struct {
	startedEmpty bool
	// requested counts the calls of Recover, and begun those that anti-entropy has acted on.
	requested, begun atomic.Uint64
	// fetched is the set of node IDs with which all shared trees were exchanged.
	fetched sync.Map
}

// lacks reports whether the node started empty or outdated, and has not fetched the data of id since.
func (f *refill) lacks(id string) bool {
	_, done := f.fetched.Load(id)
	return (f.startedEmpty || f.requested.Load() > 0) && !done
}

// Unfetched lists the owners whose data this node has not fetched since it started empty.
func (r *Repairer) Unfetched() []string {
	v := r.o.View()
	var ids []string
	for _, m := range v.Members {
		if m.ID != r.o.Self && v.Placed(m.ID) && r.refill.lacks(m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Recover restarts recovery. It is for a node that turns out to lack data, or whose first
// recovery may have timed out while it waited for admission.
func (r *Repairer) Recover() {
	r.refill.requested.Add(1)
	r.Hurry()
}

func (f *refill) pending() bool { return f.requested.Load() > f.begun.Load() }

// recoverIfRequested acts on Recover. Only anti-entropy calls it.
func (r *Repairer) recoverIfRequested() {
	requested := r.refill.requested.Load()
	if requested == r.refill.begun.Load() {
		return
	}
	r.recovery.since = r.o.Now()
	clear(r.recovery.synced)
	r.recovery.active.Store(true)
	r.refill.fetched.Clear()
	r.refill.begun.Store(requested)
}
