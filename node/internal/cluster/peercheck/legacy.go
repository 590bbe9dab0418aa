package peercheck

import (
	"context"
	"errors"

	"dynamo/node/cluster"
	"dynamo/node/peer"
	"dynamo/node/problem"
)

// legacyState tracks whether peers of releases before 0.3 accept this node. These releases have no
// credentials: they are checked by their hello alone, and they reject a node by refusing the
// handshake or with not_a_member errors. The format gate and CheckMessage use the same signals,
// because every release understands them.

type legacyState struct {
	// votes has the reason for which each peer rejected the last probe, or "" if it accepted it.
	votes map[string]string
	// rejection is a peer's reason for rejecting this node. It is set only while more peers reject
	// the node than accept it, because a single peer may have outdated metadata.
	rejection string
	// recount asks for a probe of all peers.
	recount bool
	// bootSeen is set when a peer has seen a later boot of this disk.
	bootSeen bool
}

func isLegacy(h peer.Hello) bool { return cluster.AnnouncedFormat(h.Nonce) == 0 }

// AdmitHello checks a peer of a release before 0.3. Errors wrap those of [cluster.State.Admit].
func (c *Controller) AdmitHello(h peer.Hello) error {
	if !isLegacy(h) {
		return nil
	}
	c.mu.Lock()
	empty, source, q := c.mu.empty, c.mu.source, c.mu.quarantine
	c.mu.Unlock()
	if q.needsOperator() {
		return errors.New(q.message(c.opts.Self))
	}
	err := c.opts.State.Admit(identityOf(h))
	if empty && source == "" {
		c.opts.State.ExpectCluster(c.opts.Hello().Disk) // the peer records this disk if it admits it
	}
	if empty && errors.Is(err, cluster.ErrNotMember) {
		return nil // the cluster file may be older than the membership
	}
	return err
}

func (c *Controller) openLegacySession(h peer.Hello) (context.Context, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.quarantine.needsOperator() {
		return nil, peer.ErrStarting
	}
	if _, inFile := c.opts.File.Node(h.Node); !inFile {
		delete(c.mu.local.Distrusted, h.Node)
	}
	delete(c.mu.contacts, h.Node)
	delete(c.mu.applicants, h.Node)
	m, _ := c.opts.State.View().Member(h.Node)
	return c.openSession(h.Node, processOf(h), m.Peer, m.Life), nil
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
	r, refused := errors.AsType[*peer.Refused](err)
	bootSeen, rejection := refused && r.Stale, rejectionOf(err)
	if !bootSeen && rejection == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.mu.legacy
	newlyBootSeen := bootSeen && !l.bootSeen
	newlyRejected := rejection != "" && l.votes[node] == ""
	if newlyBootSeen || newlyRejected {
		l.bootSeen = l.bootSeen || bootSeen
		l.recount = true
		c.wake.Notify()
	}
}

// countVotes updates the rejection from the results of a round of probes. c.mu must be held.
func (c *Controller) countVotes(results map[string]error) {
	l := &c.mu.legacy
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
