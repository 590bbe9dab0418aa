package coordinator

// Some writes depend on what other replicas have: an operation on the value, a delete without a context on
// the versions, and a keyed write on the receipts. Writes must stay available, so they go on with the nodes
// that answer. This file decides whether those were enough, and the response is marked if they were not.

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/internal/model/quorum"
)

// inexactPartial marks a write that depended on the key's value or receipts, and has had no majority for them.
const inexactPartial = "partial"

// markPartial marks the outcome if w.partial is set. A response has room for only one reason.
func (w *write) markPartial(out outcome) outcome {
	if w.partial && out.inexact == "" {
		out.inexact = inexactPartial
	}
	return out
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

// isPartial reports whether a write that depends on this read must be marked. The read must be decided.
func (r *quorumRead) isPartial(p *plan) bool {
	if r.coverage.suffices(p) {
		return false
	}
	// A client that reads from less than a majority has chosen to. It is told only if there is none.
	readsMinority := p.localR || p.r < majority(min(p.keyspace.N, p.owners))
	return !readsMinority || !p.isMajority(r.c.settings.Members.Reachable)
}
