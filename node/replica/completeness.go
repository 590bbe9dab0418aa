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

// Completeness tells whether this node's replica has every write that it has acknowledged. Only then
// does it count toward the quorum of a read, a listing or a backup. Callers must get it before they
// read, because the replica can become complete during the read.
type Completeness struct {
	// Recovering means that the node may have lost writes, as after a crash, and that anti-entropy has
	// not run since.
	Recovering bool
	// MissingSources lists the owners from which a new or damaged disk has not been filled yet.
	MissingSources []string
}

// Complete reports whether the replica counts toward a quorum.
func (c Completeness) Complete() bool { return !c.Recovering && len(c.MissingSources) == 0 }

// Err returns the reason why the replica does not count toward a quorum, or nil.
func (c Completeness) Err() error {
	if c.Complete() {
		return nil
	}
	detail := "recovering after an unclean shutdown or with a new disk"
	if !c.Recovering {
		detail = "its new disk has not been filled from node " + c.MissingSources[0] + " yet"
	}
	return &problem.Error{Code: problem.NotReady, Retryable: true, Detail: detail}
}

// Recovering is Completeness.Recovering, which is the same for all partitions.
func (r *Replica) Recovering() bool { return r.opts.Unsure != nil && r.opts.Unsure() }

func (r *Replica) refilling() bool { return r.opts.Refill != nil && r.opts.Refill().Refilling() }

// Completeness returns the state of one partition of a keyspace.
func (r *Replica) Completeness(id store.TreeID) Completeness {
	c := Completeness{Recovering: r.Recovering()}
	if r.refilling() {
		c.MissingSources = r.opts.Refill().MissingSources(id)
	}
	return c
}

// KeyCompleteness returns the state of a key's partition.
func (r *Replica) KeyCompleteness(t wire.Target) Completeness {
	if !r.refilling() { // saves hashing the key
		return Completeness{Recovering: r.Recovering()}
	}
	return r.Completeness(Ref(r.opts.View(), t, "").Tree())
}

// keyspaceCompleteness returns the state of the first partition of a keyspace that is not complete.
func (r *Replica) keyspaceCompleteness(keyspace uint64) Completeness {
	c := Completeness{Recovering: r.Recovering()}
	for p := 0; p < r.opts.View().Ring.Q() && c.Complete() && r.refilling(); p++ {
		c = r.Completeness(store.TreeID{Partition: ring.Partition(p), Keyspace: keyspace})
	}
	return c
}
