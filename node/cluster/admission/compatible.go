package admission

// This node refuses a peer that it cannot work beside: one that does not accept its storage format, or that lacks
// messages which it sends. The operator has then skipped a step of an upgrade, and one side must stop serving.
//
// Example: n1, n2 and n3 run with --max-format 6, and n1 is upgraded. If n1 activated format 7, it could not go back,
// and every node that it admits would turn against those that still have the flag. So n1 stays in its survey, is
// unready, and leaves its directory unmarked, while n2 and n3 go on serving. Once the format is active, the larger side
// serves instead, so that one node with a wrong binary cannot stop the others.

import (
	"context"
	"errors"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const upgradeAdvice = "go back to this node's previous release, and first run all nodes with release 0.14 and without --max-format; " +
	"or stop all nodes, and then start them with this release"

// incompatiblePeer is a process that this node refuses.
type incompatiblePeer struct {
	process string
	reason  error
	// probesSince counts the probes that it has not answered since its latest handshake.
	probesSince int
}

func (p *incompatiblePeer) noteProbe(err error) {
	if p != nil && !peer.IsRefusal(err) {
		p.probesSince++
	}
}

func (p *incompatiblePeer) isRunning() bool { return p != nil && p.probesSince < refusalProbes }

// AdmitHello returns an error if this node cannot work beside the sender of h.
func (c *Controller) AdmitHello(h peer.Hello) error {
	var reason error
	if cluster.Announced(h.Nonce).MaxFormat < schema.LatestFormat {
		reason = fmt.Errorf("node %s does not accept storage format %d, and needs release 0.14 or later without --max-format", h.Node, schema.LatestFormat)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.mu.incompatible[h.Node]
	if known != nil && known.process == processOf(h) {
		reason = known.reason
	}
	if _, isMember := c.opts.State.View().Member(h.Node); isMember && reason != nil {
		c.noteIncompatible(h.Node, processOf(h), reason)
	} else if known != nil {
		delete(c.mu.incompatible, h.Node)
		c.evaluate()
		c.wake.Notify()
	}
	return reason
}

// checkProtocol refuses an admitted peer from now on if it lacks messages of this release. Releases 0.8 to 0.14 have
// the same handshake, so only a request shows that.
func (c *Controller) checkProtocol(ctx context.Context, node string) {
	c.mu.Lock()
	s := c.mu.sessions[node]
	isNeeded := s != nil && s.needsProtocolCheck
	c.mu.Unlock()
	if !isNeeded {
		return
	}
	err := c.opts.ProbeProtocol(ctx, node)
	reply, hasAnswered := errors.AsType[*problem.Error](err)
	isUndecided := err != nil && (!hasAnswered || reply.Code == problem.Overloaded || reply.Code == problem.Timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if isUndecided || c.mu.sessions[node] != s {
		return
	}
	s.needsProtocolCheck = false
	if hasAnswered && reply.Code == problem.BadRequest {
		c.endSession(node)
		c.noteIncompatible(node, s.process, fmt.Errorf("node %s runs a release before 0.13, and needs release 0.14 or later", node))
	}
}

// noteIncompatible records that a running member is refused. c.mu must be held.
func (c *Controller) noteIncompatible(node, process string, reason error) {
	wasRefusing := c.checkCompatible() != nil
	c.mu.incompatible[node] = &incompatiblePeer{process: process, reason: reason}
	if err := c.checkCompatible(); err != nil && !wasRefusing {
		c.opts.Logger.Warn("node is not admitted to the cluster", "reason", err)
	}
	c.evaluate()
}

// checkCompatible returns an error if this node must not serve because of the members that it refuses. c.mu must be held.
func (c *Controller) checkCompatible() error {
	v := c.opts.State.View()
	var reason error
	refused, accepted := 0, 0
	for _, m := range v.Members {
		if p := c.mu.incompatible[m.ID]; p.isRunning() {
			refused, reason = refused+1, p.reason
		} else if p == nil && m.ID != c.opts.Self && c.hasAnswered(m.ID) {
			accepted++
		}
	}
	isFormatActive := v.ActiveFormat() >= schema.LatestFormat
	if refused == 0 || (isFormatActive && refused <= accepted) {
		return nil
	}
	return fmt.Errorf("this node cannot work beside its peers: %w: %s", reason, upgradeAdvice)
}
