package membership

import (
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
)

// checkRemoval counts the copies that are left if a decision removes an owner of partitions. It
// returns a conflict if that owner is running, or if no copy is left and the loss is not accepted.
func (s survey) checkRemoval(before, after *cluster.View, acceptDataLoss bool) ([]schema.CopiesLeft, error) {
	var copies []schema.CopiesLeft
	for _, m := range before.Members {
		if _, stays := after.Member(m.ID); stays || !before.Placed(m.ID) {
			continue
		}
		if m.ID != s.lost {
			return nil, fmt.Errorf(`node %s is running and owns partitions: decommission it with "dynamo cluster leave %[1]s", `+
				`or stop its process first if it cannot transfer its data: %w`, m.ID, cluster.ErrConflict)
		}
		for _, ks := range after.Keyspaces() {
			c, affected := s.copiesLeft(after, ks)
			if c.LostPartitions > 0 && !acceptDataLoss {
				return nil, fmt.Errorf("without node %s, %d of %d partitions of keyspace %s have no complete, reachable copy: "+
					"start the nodes that are down and let them recover, or give up that data with --accept-data-loss (?accept_data_loss=true): %w",
					m.ID, c.LostPartitions, after.Ring.Q(), ks.Name, cluster.ErrConflict)
			}
			if affected {
				copies = append(copies, c)
			}
		}
	}
	return copies, nil
}

// copiesLeft counts the complete copies that remain of the partitions that the lost member stores.
// affected is false if there are no such partitions.
func (s survey) copiesLeft(v *cluster.View, ks cluster.Keyspace) (c schema.CopiesLeft, affected bool) {
	isMember := func(id string) bool {
		_, ok := v.Member(id)
		return ok
	}
	for p := range ring.Partition(v.Ring.Q()) {
		q := v.Established(p, ks)
		// If the lost member was still receiving the partition, its incomplete replica matters only
		// when all previous owners have been removed.
		last := !slices.ContainsFunc(q.Owners, isMember) && slices.Contains(v.Owners(p, ks), s.lost)
		if !last && !slices.Contains(q.Owners, s.lost) {
			continue
		}
		if !affected {
			c, affected = schema.CopiesLeft{Keyspace: ks.Name, N: q.N, W: q.W, Left: q.N}, true
		}
		left := s.complete(v, q.Owners)
		c.Left, c.W = min(c.Left, left), min(c.W, v.MinWriteCopies(ks, q))
		if left == 0 {
			c.LostPartitions++
		}
	}
	c.WritesAtRisk = c.N-c.Left >= c.W || ks.LocalW // a local quorum may be a single replica
	return c, affected
}

// complete counts the owners of a partition that have a complete, reachable copy. A node whose disk
// was replaced or damaged counts once it has fetched the data from all other owners, or from an owner whose
// copy is complete.
func (s survey) complete(v *cluster.View, owners []string) int {
	var full, refilled []string
	for _, id := range owners {
		r := s.replies[id]
		if _, member := v.Member(id); !member || r == nil || r.Recovering {
			continue
		}
		unfetched := func(other string) bool { return slices.Contains(r.Unfetched, other) }
		if slices.ContainsFunc(owners, unfetched) {
			refilled = append(refilled, id)
		} else {
			full = append(full, id)
		}
	}
	n := len(full)
	for _, id := range refilled {
		fetched := func(other string) bool { return !slices.Contains(s.replies[id].Unfetched, other) }
		if slices.ContainsFunc(full, fetched) {
			n++
		}
	}
	return n
}
