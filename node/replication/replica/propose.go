package replica

import (
	"encoding/binary"
	"fmt"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// ProposalActor returns the actor for this node's proposals on o, which is the join of a majority's
// replicas. The node's usual actor of the key is not safe: a plain write could take its next dot while the
// round is running, and the dot would name two values.
//
// The counter of the proposal actor comes from o, which includes every proposal that was chosen. After a
// restore from a backup that is no longer true. So the actor is derived from the disk, the keyspace's
// generation and its latest restore, and changes with each of them.
func (v *Voter) ProposalActor(t wire.Target, o causal.Object) (causal.Actor, error) {
	disk := v.opts.Store.Identity()
	node := v.ProposalNode(t)
	// Reuse the actor of an earlier proposal, so that the context does not grow.
	for _, s := range o.Context {
		if a := s.Actor; a.Node == node && a.Incarnation == disk.Incarnation && !a.Defers() {
			return a, nil
		}
	}
	a, err := v.opts.Store.NewActor()
	a.Node = node
	return a, err
}

// ProposalNode returns the Node of the actors that ProposalActor returns for a key.
func (v *Voter) ProposalNode(t wire.Target) causal.NodeID {
	view := v.r.opts.View()
	disk := v.opts.Store.Identity()
	ks, _ := view.KeyspaceByID(t.KeyspaceID)
	name := binary.BigEndian.AppendUint64(slices.Clone(disk.Node[:]), t.KeyspaceID)
	return causal.NodeID(causal.HashOf(append(name, view.Restore(ks).ID...)))
}

// Propose returns the result of applying w to o, with an actor from ProposalActor. It stores nothing.
func (v *Voter) Propose(w Write, o causal.Object, actor causal.Actor) (out Written, err error) {
	if err := v.r.checkSpace(w.Target, w.values()); err != nil {
		return out, fmt.Errorf("propose: %w", err)
	}
	w.proposer = actor
	_, err = v.r.mint(&w, nil, &out)(store.Record{Object: o})
	out.source = o.WriteSource()
	return out, err
}
