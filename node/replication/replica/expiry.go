package replica

import "dynamo/node/model/causal"

// Clock is the cluster's time for deadlines. Package node/model/clock describes the methods.
type Clock interface {
	ExpiryMs() uint64
	ReclaimMs() uint64
}

// expire replaces expired values by markers, unless the time cannot be trusted.
func (r *Replica) expire(o causal.Object) causal.Object {
	if o.Deadlines().NextMs == 0 {
		return o // most keys have no deadline, and need not read the clock
	}
	return o.Expire(r.opts.Clock.ReclaimMs())
}

// mayCollapse reports whether the siblings of o may be replaced by their merged value. It is false
// if one of them may have expired but cannot be dropped yet, because it would then live on in the
// merged value.
func (r *Replica) mayCollapse(o causal.Object) bool {
	nextMs := o.Deadlines().NextMs
	if nextMs == 0 {
		return true
	}
	// Reads hide a value from ExpiryMs on, but it is dropped only from ReclaimMs on, which is 0 or lags
	// while the clock is not trusted. Read ExpiryMs first, so that a trusted clock never seems to lag.
	expiryMs := r.opts.Clock.ExpiryMs()
	reclaimMs := r.opts.Clock.ReclaimMs()
	return reclaimMs != 0 && (reclaimMs >= expiryMs || nextMs > expiryMs)
}
