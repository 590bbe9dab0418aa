package coordinator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// baseHedgeDelay is how long a nearby replica may take before a fallback is asked as well. It is far
// above a healthy fsync and far below the default request timeout.
const baseHedgeDelay = 250 * time.Millisecond

// hedgeDelay adds twice the minimum round-trip time of the farthest node to baseHedgeDelay.
func (c *Coordinator) hedgeDelay(nodes ...string) time.Duration {
	var rtt time.Duration
	for _, node := range nodes {
		rtt = max(rtt, c.settings.Members.Distance(node))
	}
	return baseHedgeDelay + 2*rtt
}

// strikeInterval is the time between two reports of an unanswered request to the failure detector.
// The first report triggers a probe and the second makes the node suspect, so the verdict is known
// when the hedge delay ends.
func strikeInterval(hedgeDelay time.Duration) time.Duration { return hedgeDelay * 2 / 5 }

// call sends a request that is not part of a fanout, and informs the failure detector.
func (c *Coordinator) call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	return c.callWithDelay(ctx, node, m, c.hedgeDelay(node))
}

// callWithDelay is like call, but the caller chooses the delay after which the node counts as slow.
func (c *Coordinator) callWithDelay(ctx context.Context, node string, m wire.Message, hedgeDelay time.Duration) (wire.Message, error) {
	strike := func() { c.observe(node, cluster.ErrOverdue) }
	defer time.AfterFunc(strikeInterval(hedgeDelay), strike).Stop()
	defer time.AfterFunc(2*strikeInterval(hedgeDelay), strike).Stop()
	reply, err := c.settings.Transport.Call(ctx, node, m)
	c.observeReply(node, err)
	return reply, err
}

// observeReply reports the end of a call to the failure detector. An error reply also shows that the
// node is up.
func (c *Coordinator) observeReply(node string, err error) {
	if peer.Answered(err) {
		c.observe(node, nil)
	} else if _, local := errors.AsType[*problem.Error](err); !local {
		c.observe(node, err)
	}
}

func (c *Coordinator) observe(node string, err error) {
	if c.background.Err() == nil {
		c.settings.Members.Observe(node, err)
	}
}

// nearest returns a copy of nodes, stably sorted by proximity.
func (c *Coordinator) nearest(nodes []string) []string {
	out := slices.Clone(nodes)
	slices.SortStableFunc(out, func(a, b string) int {
		return cmp.Compare(c.settings.Members.Farness(a), c.settings.Members.Farness(b))
	})
	return out
}

// reachable returns a copy of nodes without those that seem to be down.
func (c *Coordinator) reachable(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), c.unreachable)
}

func (c *Coordinator) unreachable(node string) bool { return !c.settings.Members.Reachable(node) }

func without(nodes []string, node string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(other string) bool { return other == node })
}
