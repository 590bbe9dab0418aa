package membership

import (
	"context"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/schema"
)

// planSetAside prepares the join of a running node that is refused because of its database. It
// returns a function that makes the node move that database aside, or nil if that is not needed. It
// also returns the number of copies that would remain without the database.
func (m *Mover) planSetAside(ctx context.Context, v *cluster.View, cmd *cluster.Command) (func(), []schema.CopiesLeft, error) {
	n := &cmd.Node
	if cmd.Verb != cluster.VerbJoin && cmd.Verb != cluster.VerbReplace {
		return nil, nil, nil
	}
	was, isMember := v.Member(n.ID)
	if isMember && config.CanonicalAddress(was.Peer) != config.CanonicalAddress(n.Peer) && m.CanReach(ctx, n.ID) {
		return nil, nil, fmt.Errorf("node %s is already a member and is already running at %s: "+
			"to move it, stop that process and repeat this command on another member; otherwise stop the new process or give it another ID: %w",
			n.ID, was.Peer, cluster.ErrConflict)
	}
	db, refused := m.opts.RefusedDatabase(n.ID)
	if !refused || db.Address != config.CanonicalAddress(n.Peer) || m.CanReach(ctx, n.ID) {
		return nil, nil, nil
	}
	if db.Foreign && !cmd.DiscardData {
		return nil, nil, fmt.Errorf("node %s has the data directory of another cluster: start it with the right directory, "+
			"or give up all its data, which may exist nowhere else, with --discard-data (?discard_data=true): %w", n.ID, cluster.ErrConflict)
	}
	if isMember {
		// A member announces new addresses itself once it is admitted.
		n.HTTP, n.Peer, n.Gossip = was.HTTP, was.Peer, was.Gossip
	}
	if _, ok := v.Member(db.Owner); !ok || db.Owner == n.Replaces {
		// The copies are counted when the database's owner is removed.
		return db.SetAside, nil, nil
	}
	s := m.survey(v, db.Owner)
	s.lost = db.Owner
	var copies []schema.CopiesLeft
	for _, ks := range v.Stored() {
		c, affected := s.copiesLeft(v, ks)
		if c.LostPartitions > 0 && !cmd.AcceptDataLoss {
			return nil, nil, fmt.Errorf("without the database at node %s, %d of %d partitions of keyspace %s have no complete, reachable copy: "+
				"start all nodes with their latest data directories, or restore the whole cluster from the present ones (remove each identity file), "+
				"or give up that data with --accept-data-loss (?accept_data_loss=true): %w",
				n.ID, c.LostPartitions, v.Ring.Q(), ks.Name, cluster.ErrConflict)
		}
		if affected {
			copies = append(copies, c)
		}
	}
	return db.SetAside, copies, nil
}
