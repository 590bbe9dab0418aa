package replica

import (
	"dynamo/internal/slicesx"
	"dynamo/node/model/backlog"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// Completeness tells whether this node's replica has every write that it has acknowledged; see package
// backlog. Callers must get it before they read, because the replica can become complete during the read.
type Completeness struct {
	// Recovering means that the disk is empty, and that the node does not know yet whether it replaces another.
	Recovering bool
	// MissingSources lists the owners from which a new or damaged disk has not been filled yet.
	MissingSources []string
	// Behind lists the running owners with which the node has not caught up since an unclean shutdown.
	Behind []string
	// Full means that the disk refuses writes, which fallbacks may have acknowledged in its place. The replica still counts.
	Full bool
	// LacksKeys means that the partition's only copy has lost keys that it cannot name. The others are still served.
	LacksKeys bool
}

// Counts reports whether the replica counts toward a quorum, at least beside the owners in Behind.
func (c Completeness) Counts() bool { return !c.Recovering && len(c.MissingSources) == 0 }

// CatchingUp reports whether the replica counts only beside the owners in Behind.
func (c Completeness) CatchingUp() bool { return c.Counts() && len(c.Behind) > 0 }

// Complete reports whether the replica counts toward a quorum by itself.
func (c Completeness) Complete() bool { return c.Counts() && len(c.Behind) == 0 && !c.LacksKeys }

// Err returns the reason why the replica is not complete, or nil.
func (c Completeness) Err() error {
	var detail string
	switch {
	case c.Recovering:
		detail = "its new disk has not been filled yet"
	case len(c.MissingSources) > 0:
		detail = "its new disk has not been filled from node " + c.MissingSources[0] + " yet"
	case c.LacksKeys:
		detail = record.ErrMayBeLost.Error()
	case len(c.Behind) > 0:
		detail = "catching up with node " + c.Behind[0] + " after an unclean shutdown"
	default:
		return nil
	}
	return &problem.Error{Code: problem.NotReady, Retryable: true, Detail: detail}
}

func (r *Replica) backlog() backlog.Backlog {
	if r.opts.Backlog == nil {
		return nil
	}
	return r.opts.Backlog()
}

func (r *Replica) isFull() bool { return r.opts.Full != nil && r.opts.Full() }

// isComplete reports whether all replicas of this node are complete, without looking at any partition.
func (r *Replica) isComplete() bool { return len(r.backlog()) == 0 && !r.opts.View().HasLostKeys() }

// Completeness returns the state of one partition of a keyspace.
func (r *Replica) Completeness(id store.TreeID) Completeness {
	lacks := r.backlog() // before the metadata, to which a loss moves from here
	v, others := r.opts.View(), r.otherOwners(id)
	state := lacks.Replica(others)
	isOnlyCopy := len(others) == 0 && owns(v, r.opts.Self, id)
	return Completeness{
		Recovering: state.Unverified, MissingSources: state.Missing, Behind: state.Behind, Full: r.isFull(),
		LacksKeys: (isOnlyCopy && lacks.HasUnreportedLoss()) || v.HasLostKeysIn(id.Keyspace, id.Partition),
	}
}

// otherOwners returns the other members that own a tree, or nil if this node does not own it.
func (r *Replica) otherOwners(id store.TreeID) []string {
	v := r.opts.View()
	if !owns(v, r.opts.Self, id) {
		return nil
	}
	ks, _ := v.StoredByID(id.Keyspace)
	return slicesx.Without(v.Owners(id.Partition, ks), func(owner string) bool { return owner == r.opts.Self })
}

// KeyCompleteness returns the state of a key's partition.
func (r *Replica) KeyCompleteness(t wire.Target) Completeness {
	if r.isComplete() { // saves hashing the key
		return Completeness{Full: r.isFull()}
	}
	return r.Completeness(Ref(r.opts.View(), t, "").Tree())
}

// keyspaceCompleteness returns the state of the least complete partition of a keyspace.
func (r *Replica) keyspaceCompleteness(keyspace uint64) (least Completeness) {
	if r.isComplete() {
		return least
	}
	for p := range ring.Partition(r.opts.View().Ring.Q()) {
		c := r.Completeness(store.TreeID{Partition: p, Keyspace: keyspace})
		if !c.Counts() || c.LacksKeys {
			return c
		}
		if c.CatchingUp() {
			least = c
		}
	}
	return least
}
