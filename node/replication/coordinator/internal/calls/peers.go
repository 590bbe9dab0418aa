// Package calls sends the coordinator's requests to other nodes, and tracks how well those answer.
//
// Every request to a replica doubles as a probe of that node. Its reply or its failure goes to the failure
// detector, and so does its silence:
//
//	time after sending          event
//	--------------------------  -----------------------------------------------------------------
//	2/5 of the hedge delay      first strike: the failure detector probes the node
//	4/5 of the hedge delay      second strike: the node is suspect, unless it has answered anyone
//	the hedge delay             the request asks another node as well
//
// So when a request must decide whether a fallback may count in the node's place, the verdict is known. A forwarded
// write gets no strikes once the node has claimed it.
//
// A fanout of package replicas does this for the reads and writes of a key, and a peerCall (peercall.go) for any
// other request to a replica. Both are driven by one scheduler. Claim, Checkpoint, Complete and the messages
// of Explain use the transport directly, and tell the failure detector nothing.
package calls

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// BaseHedgeDelay is how long a nearby replica may take before a fallback is asked as well. It is far
// above a healthy fsync and far below the default request timeout.
const BaseHedgeDelay = 250 * time.Millisecond

// CheckInterval is how often a request with overdue replies looks for slow and unreachable replicas.
const CheckInterval = BaseHedgeDelay / 5

// Members is the failure detector; see coordinator.Members.
type Members interface {
	Reachable(id string) bool
	Observe(id string, err error)
	Distance(id string) time.Duration
	Farness(id string) int
}

// Transport makes blocking calls.
type Transport interface {
	Call(ctx context.Context, node string, m wire.Message) (wire.Message, error)
}

// Peers calls other nodes, and knows how well they have been answering. It is safe for concurrent use.
type Peers struct {
	Self      string
	Members   Members
	Transport Transport
	Sender    peer.Sender
	// Timeout is that of a request without a deadline.
	Timeout   time.Duration
	Work      *WorkGroup
	Scheduler Scheduler
	// stats maps node ids to *NodeStats.
	stats sync.Map
}

// Deadline returns the deadline of ctx, or that of the default timeout.
func (ps *Peers) Deadline(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return Now().Add(ps.Timeout)
}

// CheckDeadline is like ctx.Err, but also reads the clock. When the process resumes from a pause, the timer of
// ctx may not have fired yet. A write that was applied then would never be sent to the other replicas, where
// its retry looks for it.
func CheckDeadline(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok && !Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// HedgeDelay adds twice the minimum round-trip time of the farthest node to BaseHedgeDelay.
func (ps *Peers) HedgeDelay(nodes ...string) time.Duration {
	return BaseHedgeDelay + 2*ps.LongestRoundTrip(nodes...)
}

// LongestRoundTrip returns the round-trip time to the farthest of the nodes.
func (ps *Peers) LongestRoundTrip(nodes ...string) time.Duration {
	var rtt time.Duration
	for _, node := range nodes {
		rtt = max(rtt, ps.Members.Distance(node))
	}
	return rtt
}

// StrikeInterval returns the time between two strikes, the reports of an unanswered request to the failure
// detector.
func StrikeInterval(hedgeDelay time.Duration) time.Duration { return hedgeDelay * 2 / 5 }

// NextStrikeAfter returns how long after sending a request that has had the given strikes gets the next.
func NextStrikeAfter(strikes int, hedgeDelay time.Duration) time.Duration {
	return time.Duration(strikes+1) * StrikeInterval(hedgeDelay)
}

// ObserveReply reports the end of a call to the failure detector.
func (ps *Peers) ObserveReply(node string, err error) {
	if peer.Answered(err) {
		ps.Observe(node, nil) // an error reply also shows that the node is up
		return
	}
	// Any other problem.Error comes from this node, and says nothing about the other.
	if _, local := errors.AsType[*problem.Error](err); !local {
		ps.Observe(node, err)
	}
}

// Observe passes a result to the failure detector, except during Close, which fails all calls.
func (ps *Peers) Observe(node string, err error) {
	if ps.Work.ctx.Err() == nil {
		ps.Members.Observe(node, err)
	}
}

// Nearest returns a copy of nodes, stably sorted by proximity.
func (ps *Peers) Nearest(nodes []string) []string {
	out := slices.Clone(nodes)
	slices.SortStableFunc(out, func(a, b string) int {
		return cmp.Compare(ps.Members.Farness(a), ps.Members.Farness(b))
	})
	return out
}

// Reachable returns a copy of nodes without those that seem to be down.
func (ps *Peers) Reachable(nodes []string) []string {
	return slicesx.Filter(nodes, ps.Members.Reachable)
}

// Unreachable reports whether a node seems to be down.
func (ps *Peers) Unreachable(node string) bool { return !ps.Members.Reachable(node) }
