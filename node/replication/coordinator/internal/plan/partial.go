package plan

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/quorum"
	"dynamo/node/schema"
)

// Answer is a node that has answered a read, a listing or a lookup of receipts.
type Answer struct {
	Node string
	// Recovering means that the node's disk lacks writes that it has acknowledged.
	Recovering bool
	// Full means that the node's disk is full, or has been a moment ago.
	Full bool
}

// Standard is the set of primaries whose writes a result is expected to include.
type Standard uint8

const (
	// ByR expects R primaries, or a read quorum in the client's zone. It applies to what a client reads.
	ByR Standard = iota
	// ByMajority expects a majority of the primaries. It applies to what a write depends on.
	ByMajority
)

// IsPartial reports whether a result that is made from these answers may lack acknowledged writes. Fallbacks can
// complete a quorum, but have only some of a key's writes, so they do not count here. Neither do recovering primaries.
func (p *Plan) IsPartial(s Standard, answers []Answer) bool {
	isFull := nodesWith(answers, func(a Answer) bool { return a.Full })
	hasSpace := nodesWith(answers, func(a Answer) bool { return !a.Full })
	switch {
	case slices.ContainsFunc(p.Primaries(), isFull) && p.DistrustsFullDisks() && !p.Voters().Majority(hasSpace):
		return true
	case s == ByMajority:
		return p.LacksMajority(answers)
	}
	counts := nodesWith(answers, func(a Answer) bool { return !a.Recovering })
	owners := p.ownersWithData()
	hasR := owners.Count(counts) >= owners.Need
	return !hasR && !(p.LocalR && p.HasLocalReadQuorum(counts))
}

// LacksMajority reports whether too few primaries have answered for what a write depends on. Full primaries count: they
// can make a result partial, but are no reason to refuse a request.
func (p *Plan) LacksMajority(answers []Answer) bool {
	answered := nodesWith(answers, func(Answer) bool { return true })
	counts := nodesWith(answers, func(a Answer) bool { return !a.Recovering })
	// A sloppy request accepts recovering primaries if no other is left that could know more.
	hasAskedAll := p.Sloppy && slicesx.All(p.Primaries(), answered)
	return !p.IsMajority(counts) && !hasAskedAll
}

// CanVote reports whether a majority of the primaries has answered with intact disks that have space.
func (p *Plan) CanVote(answers []Answer) bool {
	return p.Voters().Majority(nodesWith(answers, func(a Answer) bool { return !a.Recovering && !a.Full }))
}

// nodesWith returns a function that reports whether a node has given an answer that matches.
func nodesWith(answers []Answer, matches func(Answer) bool) func(node string) bool {
	return func(node string) bool {
		return slices.ContainsFunc(answers, func(a Answer) bool { return a.Node == node && matches(a) })
	}
}

// DistrustsFullDisks reports whether a quorum of full primaries can miss writes. Such primaries serve reads, but a
// sloppy write goes to other nodes in their place. That is the writer's choice, so it does not matter whether the
// reader is sloppy.
//
// Example: n1 and n2 are full, so n3 and the fallback n4 acknowledge a write. n1 and n2 are a read quorum without it.
// So the read asks n3 too. Its result is still partial: n3 may have been full earlier, or may be a new owner, and a
// write from that time may exist only as hints for n1 and n2.
func (p *Plan) DistrustsFullDisks() bool {
	return len(p.List) > p.Keyspace.N || p.Keyspace.Resizing()
}

// IsMajority reports whether the primaries that match are a majority. For a request with w=local, those of its
// zone suffice, because the client's earlier writes have had the same W.
func (p *Plan) IsMajority(matches func(node string) bool) bool {
	return p.Voters().Majority(matches) || (p.LocalW && p.hasLocalQuorum(quorum.Majority, matches))
}

// IncludesPrimaryData reports whether the answers include the key's value as some primary has it, however stale.
func (p *Plan) IncludesPrimaryData(answers []Answer) bool {
	isAuthoritative := func(a Answer) bool { return !a.Recovering && p.HasAllData(a.Node) }
	return slices.ContainsFunc(answers, isAuthoritative) || p.IsMajority(nodesWith(answers, func(Answer) bool { return true }))
}

// HasLocalReadQuorum reports whether the primaries that match suffice for a read in the plan's zone.
func (p *Plan) HasLocalReadQuorum(matches func(node string) bool) bool {
	return p.hasLocalQuorum(quorum.OverlapsMajority, matches)
}

func (p *Plan) hasLocalQuorum(need func(n int) int, matches func(node string) bool) bool {
	_, ok := quorum.Covered(p.localSets(need), matches)
	return ok
}

// MarkPartial returns the mark of a response. There is room for only one, so an earlier one stays.
func MarkPartial(mark string, partial bool) string {
	if partial && mark == "" {
		return schema.MarkPartial
	}
	return mark
}
