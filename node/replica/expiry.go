package replica

import "dynamo/node/causal"

// Clock is the cluster's time for deadlines. Package node/clock describes the methods.
type Clock interface {
	ExpiryMs() uint64
	ReclaimMs() uint64
}

// expire replaces expired values by markers, unless the time cannot be trusted.
func (r *Replica) expire(o causal.Object) causal.Object {
	if o.Deadlines().NextMs == 0 {
		return o // spares most writes a clock reading
	}
	return o.Expire(r.opts.Clock.ReclaimMs())
}

// mayCollapse is false while the node cannot tell which siblings have expired. A collapse would give
// those the deadline of the others.
func (r *Replica) mayCollapse(o causal.Object) bool {
	return o.Deadlines().NextMs == 0 || r.opts.Clock.ReclaimMs() != 0
}
