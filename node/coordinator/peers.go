package coordinator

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
// A fanout (fanout.go) does this for the reads and writes of a key, and a peerCall (peercall.go) for any
// other request to a replica. Both are driven by one scheduler. Claim, Checkpoint, Complete and the messages
// of Explain use the transport directly, and tell the failure detector nothing.

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/peer"
	"dynamo/node/problem"
)

// baseHedgeDelay is how long a nearby replica may take before a fallback is asked as well. It is far
// above a healthy fsync and far below the default request timeout.
const baseHedgeDelay = 250 * time.Millisecond

// peerCalls calls other nodes, and knows how well they have been answering. It is safe for concurrent use.
type peerCalls struct {
	self      string
	members   Members
	transport Transport
	sender    peer.Sender
	work      *workGroup
	scheduler scheduler
	// stats maps node ids to *replicaStats.
	stats sync.Map
}

// hedgeDelay adds twice the minimum round-trip time of the farthest node to baseHedgeDelay.
func (ps *peerCalls) hedgeDelay(nodes ...string) time.Duration {
	var rtt time.Duration
	for _, node := range nodes {
		rtt = max(rtt, ps.members.Distance(node))
	}
	return baseHedgeDelay + 2*rtt
}

// strikeInterval returns the time between two strikes, the reports of an unanswered request to the failure
// detector.
func strikeInterval(hedgeDelay time.Duration) time.Duration { return hedgeDelay * 2 / 5 }

// nextStrikeAfter returns how long after sending a request that has had the given strikes gets the next.
func nextStrikeAfter(strikes int, hedgeDelay time.Duration) time.Duration {
	return time.Duration(strikes+1) * strikeInterval(hedgeDelay)
}

// observeReply reports the end of a call to the failure detector.
func (ps *peerCalls) observeReply(node string, err error) {
	if peer.Answered(err) {
		ps.observe(node, nil) // an error reply also shows that the node is up
		return
	}
	// Any other problem.Error comes from this node, and says nothing about the other.
	if _, local := errors.AsType[*problem.Error](err); !local {
		ps.observe(node, err)
	}
}

// observe passes a result to the failure detector, except during Close, which fails all calls.
func (ps *peerCalls) observe(node string, err error) {
	if ps.work.ctx.Err() == nil {
		ps.members.Observe(node, err)
	}
}

// nearest returns a copy of nodes, stably sorted by proximity.
func (ps *peerCalls) nearest(nodes []string) []string {
	out := slices.Clone(nodes)
	slices.SortStableFunc(out, func(a, b string) int {
		return cmp.Compare(ps.members.Farness(a), ps.members.Farness(b))
	})
	return out
}

// reachable returns a copy of nodes without those that seem to be down.
func (ps *peerCalls) reachable(nodes []string) []string {
	return slicesx.Filter(nodes, ps.members.Reachable)
}

func (ps *peerCalls) unreachable(node string) bool { return !ps.members.Reachable(node) }

// without returns a copy of nodes that lacks node.
func without(nodes []string, node string) []string {
	return slicesx.Without(nodes, func(other string) bool { return other == node })
}
