package admission

// This file tracks the nodes for which an empty node waits before it founds a cluster. The rule is [founding].

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
)

// refusalProbes is the number of unanswered probes after which a peer that has refused this node counts as stopped.
// One timeout or restart must not end the wait.
const refusalProbes = 10

// failedHandshake is the latest refusal between this node and a peer.
type failedHandshake struct {
	err         error
	probesSince int
}

// founding collects the facts for the rule of founding. c.mu must be held.
func (c *Controller) founding() founding {
	file := c.opts.File
	return founding{
		isListed:     slices.ContainsFunc(file.Nodes, func(n config.Node) bool { return n.ID == c.opts.Self }),
		hasClusterID: file.ID != "",
		hasBootstrap: file.Bootstrap,
		allAnswered:  c.allMembersAnswered() && c.allSeedsAnswered(),
		hasSessions:  len(c.mu.sessions) > 0,
		peersAgree:   slicesx.All(c.sortedContacts(), func(k *contact) bool { return k.Empty && k.ClusterID == file.ID }),
	}
}

// forgetStoppedEmptyPeers makes an empty disk count only while its node is running. The node may return with the
// volume that was not mounted. c.mu must be held.
func (c *Controller) forgetStoppedEmptyPeers(results map[string]error) {
	for node, err := range results {
		isRunning := err == nil || errors.Is(err, peer.ErrStarting) || peer.IsRefusal(err)
		if k := c.mu.contacts[node]; c.mu.phase.isEmpty() && k != nil && k.Empty && !isRunning {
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
	if !c.hasFoundNoCluster() {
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
	if !c.hasFoundNoCluster() {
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

// hasFoundNoCluster reports whether the node is empty, and has never chosen a source. c.mu must be held.
func (c *Controller) hasFoundNoCluster() bool { return c.mu.phase == searching && c.mu.source == nil }
