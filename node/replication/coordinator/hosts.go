package coordinator

// This file decides which of a key's primaries takes the writes that others forward.

import (
	"errors"
	"slices"
)

// queueHosts returns the reachable nodes that come before this one among nodes, and so should run
// the key's queue in its place. If this node is aside, write.coordinate turns to those after it.
func (c *Coordinator) queueHosts(nodes []string) (hosts []string) {
	if !c.isAside() {
		nodes = withLast(nodes, c.aside())
	}
	for _, node := range nodes {
		if node == c.settings.Self {
			break
		}
		if c.settings.Members.Reachable(node) {
			hosts = append(hosts, node)
		}
	}
	return hosts
}

// queueHost returns the one of nodes that should run the key's queue, or else this node.
func (c *Coordinator) queueHost(nodes []string) string {
	if hosts := c.queueHosts(withLast(nodes, c.aside())); len(hosts) > 0 {
		return hosts[0]
	}
	return c.settings.Self
}

// checkStarted refuses a forwarded write while this node is starting and lacks the key's resolver, so that the
// sender asks the next primary at once. The last reachable primary accepts, and waits for its compiler: after a
// restart of all of them, the write would otherwise fail.
func (c *Coordinator) checkStarted(p *requestPlan) error {
	isStarting := c.settings.Ready != nil && !c.settings.Ready()
	if !isStarting || p.Policy.Module == [32]byte{} || c.settings.Merger.Loaded(p.Policy.Module) {
		return nil
	}
	primaries := c.peers.Reachable(p.Primaries())
	position := slices.Index(primaries, c.settings.Self)
	hasSuccessor := position >= 0 && position < len(primaries)-1
	if !hasSuccessor {
		return nil
	}
	return resolverNotReady(errors.New("the node is starting"))
}
