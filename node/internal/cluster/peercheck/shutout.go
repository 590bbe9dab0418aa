package peercheck

// A handshake that fails, as with a wrong secret or certificate, shows that a peer is running, but not whether it has
// data. If an empty node then founded a cluster, it would pass its health checks, and a tool that replaces machines
// would go on until no data is left. So the node waits, unless it is part of a majority: one misconfigured node must
// not prevent the first start.

import (
	"fmt"
	"maps"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/peer"
)

// refusalProbes is the number of unanswered probes after which a peer that has refused this node counts as stopped.
// One timeout or restart must not end the wait.
const refusalProbes = 10

// failedHandshake is the latest refusal between this node and a peer.
type failedHandshake struct {
	err         error
	probesSince int
}

// noteFailedHandshakes records the refusals in a round of probes. c.mu must be held.
func (c *Controller) noteFailedHandshakes(results map[string]error) {
	wasShutOut := c.checkShutOut() != nil
	for node, failed := range c.mu.failedHandshakes {
		failed.probesSince++
		if failed.probesSince >= refusalProbes {
			delete(c.mu.failedHandshakes, node)
		}
	}
	for node, err := range results {
		if peer.IsRefusal(err) {
			c.mu.failedHandshakes[node] = &failedHandshake{err: err}
		}
	}
	if err := c.checkShutOut(); err != nil && !wasShutOut {
		c.opts.Logger.Warn("node is not admitted to the cluster", "reason", err)
	}
}

// checkShutOut returns an error if failed handshakes keep this node from founding a cluster. c.mu must be held.
func (c *Controller) checkShutOut() error {
	if !c.mu.empty {
		return nil
	}
	members := cluster.IDs(c.opts.State.View().Holders())
	hasMajority := 2*len(slicesx.Filter(members, c.hasAnswered)) > len(members)
	refusing := slicesx.Without(slices.Sorted(maps.Keys(c.mu.failedHandshakes)), c.hasAnswered)
	if hasMajority || len(refusing) == 0 {
		return nil
	}
	return fmt.Errorf("this node has an empty data directory and cannot connect to running members, which may have the "+
		"cluster's data: correct the secret, the certificates or the cluster file; %w", c.mu.failedHandshakes[refusing[0]].err)
}
