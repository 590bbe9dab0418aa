package replicas

import (
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
)

// goal decides when a read ends that asks for more or less than R replicas, or that has limited patience. Its methods
// run under the lock of that read. A plain read has no goal, and so needs no copy of its plan.
type goal struct {
	p                            plan.Plan
	skipQuorum, majority, insist bool
	versions                     causal.Dots
	// lateAt is the end of the query's patience, or zero.
	lateAt time.Time
	// skipsNode means that a node was unreachable at the start. The read does not ask it, even if it is back in time.
	skipsNode bool
}

// newGoal returns nil for a plain read.
func (c *Client) newGoal(p *plan.Plan, q *Query) *goal {
	if isPlain := !q.SkipQuorum && !q.Majority && q.Versions.Empty() && len(q.Receipts) == 0 && q.Patience == 0; isPlain {
		return nil
	}
	g := &goal{p: *p, skipQuorum: q.SkipQuorum, majority: q.Majority, insist: q.Insist, versions: q.Versions}
	g.skipsNode = slices.ContainsFunc(p.List, c.peers.Unreachable)
	if q.Patience != 0 {
		g.lateAt = calls.Now().Add(q.Patience)
	}
	return g
}

// isReached reports whether a read has all that its query asks for. met means that it has R replicas.
func (g *goal) isReached(met bool, o causal.Object, answers []plan.Answer) bool {
	lacksMajority := g.majority && g.p.IsPartial(plan.ByMajority, answers)
	return (met || g.skipQuorum) && !lacksMajority && g.versions.SeenBy(o.Context)
}

func (g *goal) isLate() bool { return !g.lateAt.IsZero() && !calls.Now().Before(g.lateAt) }

// waits reports whether a read that lacks something should wait for its outstanding requests.
func (g *goal) waits(t *quorum.Tracker, answers []plan.Answer) bool {
	if g.lateAt.IsZero() || (g.insist && g.skipQuorum && g.p.LacksMajority(answers)) {
		return true
	}
	required := g.p.RequiredAnswers()
	if !g.isLate() {
		// The failure detector may be wrong, so suspects get a chance if the caller needs them anyway.
		needsSuspects := !t.Met() && (!g.skipQuorum || len(answers) < required)
		return t.Expecting() || needsSuspects
	}
	primaries := slicesx.Filter(answers, func(a plan.Answer) bool { return g.p.IsPrimary(a.Node) })
	lacksAnswers := (!g.skipQuorum || g.majority) && len(primaries) < required
	lacksQuorum := g.insist && !g.skipQuorum && !t.Met()
	return t.Expecting() && (lacksAnswers || lacksQuorum)
}
