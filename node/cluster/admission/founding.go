package admission

// An empty node founds a cluster only if every node of the cluster file, and of the seed name, runs with an empty disk.
// One that is silent or refuses the handshake may have the data. If the empty nodes served without it, they would report
// stored keys as missing, and let a condition hold a second time.
//
// Example: n1 and n2 lose their disks while n3 is down. They stay unready and name n3. When n3 returns, they adopt its
// cluster and are filled from it.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
)

// refusalProbes is the number of unanswered probes after which a peer that has refused this node counts as stopped.
// One timeout or restart must not end the wait.
const refusalProbes = 10

// failedHandshake is the latest refusal between this node and a peer.
type failedHandshake struct {
	err         error
	probesSince int
}

// forgetStoppedEmptyPeers makes an empty disk count only while its node is running. The node may return with the
// volume that was not mounted. c.mu must be held.
func (c *Controller) forgetStoppedEmptyPeers(results map[string]error) {
	for node, err := range results {
		isRunning := err == nil || errors.Is(err, peer.ErrStarting) || peer.IsRefusal(err)
		if k := c.mu.contacts[node]; c.mu.empty && k != nil && k.Empty && !isRunning {
			delete(c.mu.contacts, node)
		}
	}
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
	if !c.isSearching() {
		return nil
	}
	refusing := slicesx.Without(slices.Sorted(maps.Keys(c.mu.failedHandshakes)), c.hasAnswered)
	if len(refusing) == 0 {
		return nil
	}
	return fmt.Errorf("this node has an empty data directory and cannot connect to running members, which may have the "+
		"cluster's data: correct the secret, the certificates or the cluster file; %w", c.mu.failedHandshakes[refusing[0]].err)
}

// checkSilentNodes returns an error that names the nodes for which this one waits before it founds a cluster. c.mu must be held.
func (c *Controller) checkSilentNodes() error {
	if !c.isSearching() {
		return nil
	}
	listed := slices.Concat(cluster.IDs(c.opts.State.View().Holders()), c.mu.seeds)
	silent := slices.Compact(slices.Sorted(slices.Values(slicesx.Without(listed, c.hasAnswered))))
	if len(silent) == 0 {
		return nil
	}
	return fmt.Errorf("%w with an empty data directory, and waits for %s, which may have the cluster's data: "+
		"a new cluster needs all nodes of the cluster file for its first start", errStarting, strings.Join(silent, ", "))
}

func (c *Controller) isWaitingForNodes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkSilentNodes() != nil
}

// isSearching reports whether the node is empty, and has found no cluster to adopt. c.mu must be held.
func (c *Controller) isSearching() bool { return c.mu.empty && c.mu.source == "" }
