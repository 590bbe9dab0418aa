package admission

import (
	"context"
	"slices"
)

// lookUpSeed refreshes the nodes that the seed name lists, while this node looks for a cluster or
// waits to be added to it.
func (c *Controller) lookUpSeed(ctx context.Context) {
	c.mu.Lock()
	needsSeeds := c.mu.phase.isEmpty() || c.mu.quarantine.needsOperator()
	c.mu.Unlock()
	if c.opts.File.Seed == "" || !needsSeeds {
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
