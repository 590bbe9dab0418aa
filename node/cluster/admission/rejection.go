package admission

import (
	"errors"

	"dynamo/node/cluster/peer"
	"dynamo/node/problem"
)

// peerVotes tracks whether the peers accept this node. AdmitHello rejects a node by refusing the handshake, and
// CheckMessage with not_a_member errors.
type peerVotes struct {
	// votes has the reason for which each peer rejected the last probe, or "" if it accepted it.
	votes map[string]string
	// rejection is a peer's reason for rejecting this node. It is set only while more peers reject
	// the node than accept it, because a single peer may have outdated metadata.
	rejection string
	// recount asks for a probe of all peers.
	recount bool
}

// rejectionOf returns the reason if err says that the peer does not regard this node as a member.
func rejectionOf(err error) string {
	if r, ok := errors.AsType[*peer.Refused](err); ok && r.ByPeer && r.Outsider {
		return r.Reason
	}
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.NotMember {
		return e.Detail
	}
	return ""
}

// Observe examines the error of a call or handshake for a rejection of this node.
func (c *Controller) Observe(node string, err error) {
	if rejectionOf(err) == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := &c.mu.peerVotes; l.votes[node] == "" {
		l.recount = true
		c.wake.Notify()
	}
}

// countVotes updates the rejection from the results of a round of probes. c.mu must be held.
func (c *Controller) countVotes(results map[string]error) {
	l := &c.mu.peerVotes
	for node, err := range results {
		if reason := rejectionOf(err); err == nil || reason != "" {
			l.votes[node] = reason
		} else if _, answered := errors.AsType[*problem.Error](err); answered || errors.Is(err, peer.ErrStarting) {
			delete(l.votes, node)
		}
	}
	balance, reason := 0, ""
	for _, m := range c.opts.State.View().Members {
		if vote, ok := l.votes[m.ID]; vote != "" {
			balance, reason, l.recount = balance-1, vote, true
		} else if ok {
			balance++
		}
	}
	if balance >= 0 {
		reason = ""
	} else if l.rejection == "" {
		c.opts.Logger.Warn(`this node is not a member of the cluster: add it with "dynamo cluster join"`, "reason", reason)
	}
	l.rejection = reason
}
