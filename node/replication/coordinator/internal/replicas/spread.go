package replicas

import (
	"context"
	"slices"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/plan"
)

// The time after which AwaitSpread asks the primaries again doubles between these bounds.
const (
	minSpreadPause = time.Millisecond
	maxSpreadPause = 8 * time.Millisecond
)

// IsSpread reports whether each read of R, or of a majority, of the primaries includes one of the holders of an object.
func IsSpread(p *plan.Plan, holders []string) bool {
	return meetsEachRead(p, func(node string) bool { return slices.Contains(holders, node) })
}

// AwaitSpread asks the primaries for their hashes until IsSpread holds for the object with this one, and reports
// whether it does. holders are the nodes that are known to have had the object.
//
// It gives up when ctx ends, if too few are reachable, or if the object is not the present one of its holders, because
// the others may then never get it.
func (c *Client) AwaitSpread(ctx context.Context, p *plan.Plan, hash causal.Hash, holders []string) bool {
	has := make(map[string]bool)
	for _, node := range holders {
		has[node] = true
	}
	isHolder := func(node string) bool { return has[node] }
	mayAnswer := func(node string) bool { return has[node] || !c.peers.Unreachable(node) }
	if ctx.Err() != nil || !slices.ContainsFunc(p.Primaries(), isHolder) || !meetsEachRead(p, mayAnswer) {
		return false
	}

	// A node is idle or has one request in flight, so no reply blocks.
	idle := c.peers.Reachable(p.Primaries())
	replies := make(chan peer.Result[wire.Message], len(idle))
	timer := time.NewTimer(0)
	defer timer.Stop()
	for pause := minSpreadPause; ; {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			c.peers.CallEach(idle, &wire.Read{Target: p.Target}, c.peers.Timeout, func(r peer.Result[wire.Message]) { replies <- r })
			idle = nil
			timer.Reset(pause)
			pause = min(2*pause, maxSpreadPause)
		case r := <-replies:
			idle = append(idle, r.Node)
			reply, err := peer.As[*wire.ReadReply](r.Reply, r.Err)
			if err != nil {
				continue
			}
			if has[r.Node] && reply.Hash != hash {
				return false
			}
			has[r.Node] = reply.Hash == hash
			if meetsEachRead(p, isHolder) {
				return true
			}
		}
	}
}

func meetsEachRead(p *plan.Plan, includes func(node string) bool) bool {
	for _, set := range p.ReadSets() {
		others := 0
		for _, node := range set.Nodes {
			if !includes(node) {
				others++
			}
		}
		if others >= min(set.Need, quorum.Majority(len(set.Nodes))) {
			return false
		}
	}
	return true
}
