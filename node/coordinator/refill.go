package coordinator

import (
	"slices"

	"dynamo/node/replica"
)

// localCompleteness tells whether this node's replica counts toward the quorum of a read.
//
// A new disk does not count until it has been filled from all other owners. The exception is a sloppy
// read with R + W <= N, which may miss writes anyway, once the disk has all reachable data.
func (c *Coordinator) localCompleteness(p *plan) replica.Completeness {
	local := c.settings.Local.KeyCompleteness(p.target)
	mayMissWrites := p.sloppy && !p.localR && p.r+p.keyspace.W <= p.keyspace.N
	if mayMissWrites && !slices.ContainsFunc(local.MissingSources, c.settings.Members.Reachable) {
		local.MissingSources = nil
	}
	return local
}
