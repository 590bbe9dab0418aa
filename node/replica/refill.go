package replica

import (
	"dynamo/node/problem"
	"dynamo/node/ring"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Refill reports the progress of filling a replaced disk. See repair.Repairer for the methods.
type Refill interface {
	Refilling() bool
	MissingSources(id store.TreeID) []string
}

func (r *Replica) refilling() bool { return r.opts.Refill != nil && r.opts.Refill().Refilling() }

// MissingSources lists the owners of a key from which this node's new disk has not been filled yet.
func (r *Replica) MissingSources(t wire.Target) []string {
	if !r.refilling() {
		return nil
	}
	return r.opts.Refill().MissingSources(Ref(r.opts.View(), t, "").Tree())
}

// checkFilled returns an error if this node has a new disk that has not yet received the keyspace's
// data from all other owners.
func (r *Replica) checkFilled(keyspace uint64) error {
	if !r.refilling() {
		return nil
	}
	for p := range ring.Partition(r.opts.View().Ring.Q()) {
		if missing := r.opts.Refill().MissingSources(store.TreeID{Partition: p, Keyspace: keyspace}); len(missing) > 0 {
			return &problem.Error{Code: problem.NotReady, Retryable: true, Detail: "its new disk has not been filled from node " + missing[0] + " yet"}
		}
	}
	return nil
}
