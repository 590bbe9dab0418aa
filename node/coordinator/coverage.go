package coordinator

// This file decides whether enough replicas have answered a request. The response is marked if not.

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/internal/model/quorum"
)

// inexactPartial marks a write that depended on the key's value or receipts, and has had no majority for them. It
// also marks a read that has reached R only with fallbacks, or has needed full disks.
const inexactPartial = "partial"

// markPartial returns the mark of a response. There is room for only one, so an earlier one stays.
func markPartial(mark string, partial bool) string {
	if partial && mark == "" {
		return inexactPartial
	}
	return mark
}

// coverage records which nodes have answered a read or a lookup of receipts.
type coverage []coveringNode

type coveringNode struct {
	node string
	// recovering means that the node's disk lacks writes that it has acknowledged.
	recovering bool
}

func (c coverage) has(node string) bool {
	return slices.ContainsFunc(c, func(n coveringNode) bool { return n.node == node })
}

func (c coverage) hasComplete(node string) bool { return slices.Contains(c, coveringNode{node: node}) }

// suffices reports whether the answers include every write that a majority of the primaries has acknowledged.
// Recovering primaries do not count, unless a sloppy request has no primary left that could know more.
func (c coverage) suffices(p *plan) bool {
	return p.isMajority(c.hasComplete) || (p.sloppy && slicesx.All(p.primaries(), c.has))
}

// isMajority reports whether the primaries that match are a majority. For a request with w=local, those of its
// zone suffice, because the client's earlier writes have had the same W.
func (p *plan) isMajority(matches func(node string) bool) bool {
	if p.voters().Majority(matches) {
		return true
	}
	isMet := func(s quorum.Set) bool { return len(slicesx.Filter(s.Nodes, matches)) >= s.Need }
	return p.localW && slicesx.All(p.localSets(majority), isMet)
}

// isPartial reports whether a write may be wrong because too few nodes have answered. missesReceipts means that
// its lookup was not conclusive.
func (n needs) isPartial(p *plan, members Members, f findings, missesReceipts bool) bool {
	switch {
	case !n.essential:
		return false
	case missesReceipts, f.usedFullDisks:
		return true
	case !n.hasRead(), f.coverage.suffices(p):
		return false
	case n.majority:
		return true
	case n.quorum != quorumUnneeded:
		// A client that reads from less than a majority has chosen to. It is told only if there is none.
		readsMinority := p.localR || p.r < majority(min(p.keyspace.N, p.owners))
		return !readsMinority || !p.isMajority(members.Reachable)
	}
	return !n.versions.SeenBy(f.object.Context)
}

// readsFromFallbacks reports whether a read would now reach R only with fallbacks. A put or delete that returns
// the value makes no read, but its value is then just as old.
func (c *Coordinator) readsFromFallbacks(p *plan) bool {
	return p.sloppy && !p.localR && len(c.peers.Reachable(p.primaries())) < p.r && len(c.peers.Reachable(p.list)) >= p.r
}

// distrustsFullDisks reports whether a quorum of full primaries can miss writes that the request should see. Such
// primaries serve reads, but a sloppy write goes to other nodes in their place.
//
// Example: n1 and n2 are full, so n3 and the fallback n4 acknowledge a write. n1 and n2 are a read quorum without it.
// So the read asks n3 too. Its response is still marked: n3 may have been full earlier, or may be a new owner, and a
// write from that time may exist only as hints for n1 and n2.
func (p *plan) distrustsFullDisks() bool {
	hasOtherNodes := len(p.list) > p.keyspace.N || p.keyspace.Resizing()
	return p.sloppy && hasOtherNodes
}
