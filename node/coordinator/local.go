package coordinator

import (
	"context"
	"fmt"
	"slices"

	"dynamo/node/internal/model/quorum"
	"dynamo/node/problem"
)

// Values of Response.Quorum.
const (
	ScopeLocal  = "local"
	ScopeGlobal = "global"
)

// planRequest plans a client's get, put or delete. Unlike plan, it honors local quorums.
func (c *Coordinator) planRequest(ctx context.Context, generation uint64, keyspace string, key []byte, o Options) (plan, error) {
	p, err := c.plan(generation, keyspace, key, o)
	if err != nil {
		return p, err
	}
	p.localR = o.R == QuorumLocal
	p.localW = o.W == QuorumLocal
	// The cluster file can make local quorums the default before format 3, which they need, is
	// available. Until then, such a keyspace uses a majority of N.
	if ks := &p.keyspace; (ks.LocalR || ks.LocalW) && c.settings.Format.Available() {
		p.localR = p.localR || (ks.LocalR && o.R == QuorumDefault)
		p.localW = p.localW || (ks.LocalW && o.W == QuorumDefault)
	}
	if !p.localR && !p.localW {
		return p, nil
	}
	self, _ := p.view.Member(c.settings.Self)
	p.zone = self.Zone
	return p, c.settings.Format.Activate(ctx) // older releases cannot coordinate a forwarded local write
}

// localSets returns the primaries in the plan's zone, with one set for each active ring and N. need
// computes the quorum of a set from its size.
func (p *plan) localSets(need func(n int) int) (sets []quorum.Set) {
	for _, owners := range p.view.ZoneOwners(p.partition, p.keyspace, p.zone) {
		sets = append(sets, quorum.Set{Nodes: owners, Need: max(need(len(owners)), 1)})
	}
	return sets
}

// checkLocalWrite rejects a strict local write that cannot succeed, before anything is stored.
func (p *plan) checkLocalWrite() error {
	if p.localW && !p.sloppy && slices.ContainsFunc(p.localSets(majority), func(s quorum.Set) bool { return len(s.Nodes) == 0 }) {
		return &problem.Error{Code: problem.QuorumUnmet, Retryable: true, Detail: fmt.Sprintf("zone %q has no replica of the key, and sloppy=false", p.zone)}
	}
	return nil
}

func majority(n int) int { return n/2 + 1 }

// overlapsMajority returns the smallest number of n replicas that overlaps every majority of them.
func overlapsMajority(n int) int { return n - majority(n) + 1 }

// global returns QuorumMajority for QuorumLocal, and any other quorum unchanged.
func (q Quorum) global() Quorum {
	if q == QuorumLocal {
		return QuorumMajority
	}
	return q
}

// quorumScope returns the value of Response.Quorum.
func quorumScope(askedLocal, metLocal bool) string {
	switch {
	case !askedLocal:
		return ""
	case metLocal:
		return ScopeLocal
	}
	return ScopeGlobal
}
