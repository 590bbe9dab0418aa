package admission

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/config"
)

// lookUpSeed refreshes the nodes that the seed name lists, while this node looks for a cluster or
// waits to be added to it.
func (c *Controller) lookUpSeed(ctx context.Context) {
	c.mu.Lock()
	searching := c.mu.empty || c.mu.quarantine.needsOperator()
	c.mu.Unlock()
	if c.opts.File.Seed == "" || !searching {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	records, err := c.opts.LookupSRV(ctx, c.opts.File.Seed)
	var ids []string
	for _, r := range records {
		if id, ok := c.opts.File.NodeAtHost(r.Target); ok {
			ids = append(ids, id)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(ids) == 0 && (!c.mu.seedLookedUp || len(c.mu.seeds) > 0) {
		c.opts.Logger.Info("seed name lists no node; retrying", "seed", c.opts.File.Seed, "records", len(records), "err", err)
	}
	c.mu.seeds, c.mu.seedLookedUp = ids, true
}

// allSeedsAnswered reports whether the seed name, if there is one, has resolved, and all of its nodes
// have answered. c.mu must be held.
func (c *Controller) allSeedsAnswered() bool {
	silent := func(id string) bool { return id != c.opts.Self && c.mu.contacts[id] == nil }
	return c.opts.File.Seed == "" || (len(c.mu.seeds) > 0 && !slices.ContainsFunc(c.mu.seeds, silent))
}

// isFounder reports whether the cluster file lists this node. A node that only matches the template
// never founds a cluster.
func (c *Controller) isFounder() bool {
	return slices.ContainsFunc(c.opts.File.Nodes, func(n config.Node) bool { return n.ID == c.opts.Self })
}

// mayBootstrap reports whether an empty node may found the cluster that cluster_id names. A node that
// does not answer may have that cluster's data, so all must have shown an empty disk. c.mu must be held.
func (c *Controller) mayBootstrap() bool {
	if !c.opts.File.Bootstrap || len(c.mu.sessions) > 0 {
		return false
	}
	isEmptyPeer := func(k *contact) bool { return k.Empty && k.ClusterID == c.opts.File.ID }
	return c.allMembersAnswered() && c.allSeedsAnswered() && slicesx.All(c.sortedContacts(), isEmptyPeer)
}
