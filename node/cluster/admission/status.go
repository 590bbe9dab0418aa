package admission

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/problem"
)

var errStarting = errors.New("the node is starting")

// Joined is closed once the node is admitted and has exchanged metadata with its reachable peers.
func (c *Controller) Joined() <-chan struct{} { return c.joined }

// Refusal returns why the node takes no part in the cluster, or nil if it does.
func (c *Controller) Refusal() error { return *c.refusal.Load() }

// CheckServing returns why the node cannot coordinate requests, or nil if it can.
func (c *Controller) CheckServing() error {
	v := c.opts.State.View()
	if err := c.Refusal(); err != nil || v.Placed(c.opts.Self) {
		return err
	}
	if m, _ := v.Member(c.opts.Self); m.Status == cluster.Leaving {
		return errors.New("this node is leaving the cluster")
	}
	return errors.New("this node is joining the cluster and has no partitions yet")
}

// CheckMessage rejects a request if this node or its sender is not a member. The connection of a
// removed member stays open, so that it can still fetch the metadata and see its status.
func (c *Controller) CheckMessage(from string) error {
	if from == c.opts.Self {
		return nil
	}
	if c.Refusal() != nil {
		return &problem.Error{Code: problem.NotReady, Detail: "the node is not a member of the cluster", Retryable: true}
	}
	v := c.opts.State.View()
	if _, ok := v.Member(from); ok {
		return nil
	}
	if v.MemberState(from).Status == cluster.Removed {
		return &problem.Error{Code: problem.NotMember, Detail: fmt.Sprintf("node %s is not a member any more", from)}
	}
	return &problem.Error{Code: problem.NotReady, Detail: fmt.Sprintf("the join of node %s is not known here yet", from), Retryable: true}
}

// evaluate derives the node's status from its disk and its contacts. c.mu must be held.
func (c *Controller) evaluate() {
	q := c.findQuarantine()
	if was := c.mu.quarantine; q.Code != was.Code {
		if q.needsOperator() {
			c.opts.Logger.Warn("node is not admitted to the cluster", "reason", q.ownMessage(c.opts.Self))
			c.handle(quarantineBegan{})
		}
		c.wake.Notify()
	}
	c.mu.quarantine = q
	var err error
	switch shutOut, silent, incompatible := c.checkShutOut(), c.checkSilentNodes(), c.checkCompatible(); {
	case incompatible != nil:
		err = incompatible
	case q.Code == clusterNotFound && shutOut != nil:
		err = fmt.Errorf("%s; %w", q.ownMessage(c.opts.Self), errors.Unwrap(shutOut))
	case q.needsOperator():
		err = errors.New(q.ownMessage(c.opts.Self) + c.outageAdvice() + c.joinAdvice())
	case c.mu.peerVotes.rejection != "":
		err = fmt.Errorf(`this node is not a member of the cluster: add it with "dynamo cluster join"; rejected by its peers: %s`, c.mu.peerVotes.rejection)
	case shutOut != nil:
		err = shutOut
	case silent != nil:
		err = silent
	case c.mu.phase != active, c.mu.local.SetAside, c.findContact(renew, startOver) != nil:
		err = errStarting
	}
	c.refusal.Store(&err)
}

// outageAdvice returns a suffix for the quarantine message if no member is left to run the join
// command that the message suggests. c.mu must be held.
func (c *Controller) outageAdvice() string {
	wrongDisk := slices.Contains([]code{wrongNode, earlierLife, stale, unverified}, c.mu.quarantine.Code)
	mayServe := func(k *contact) bool { return !k.Quarantine.needsOperator() }
	if !wrongDisk || !c.allMembersAnswered() || slices.ContainsFunc(c.sortedContacts(), mayServe) {
		return ""
	}
	return "; all members are quarantined, so none can run that command yet: " +
		"first start a member with its latest data directory, which may be on another node"
}

func (c *Controller) findQuarantine() verdict {
	var own verdict
	if c.mu.local.DuplicateOf != "" {
		own = verdict{duplicate, c.mu.local.DuplicateOf}
	}
	if c.mu.phase.isEmpty() {
		_, obstacle := c.chooseSource()
		return cmp.Or(own, obstacle)
	}
	v := c.opts.State.View()
	if id := c.opts.File.ID; id != "" && !v.Lineage().Has(id) {
		return verdict{wrongCluster, v.ClusterID()}
	}
	// Assume that the disk has data. If it has none, the next handshake detects that and lets the
	// node start over.
	disk := &credentials{Node: c.opts.Self, Owner: c.mu.owner, Life: c.mu.life, HasData: true}
	var peers verdict
	if k := c.findContact(removed, earlierLife, stale, duplicate, displaced); k != nil {
		peers = k.verdict
	} else if k := c.findContact(unverified); k != nil && !c.verified(k.Epoch) {
		peers = k.verdict
	}
	return cmp.Or(c.checkStartOver(v), c.vote(v), checkDiskOwner(disk, v.MemberState(c.opts.Self)), own, peers)
}

// checkStartOver returns the verdict twoClusters if the node is about to abandon its partial cluster,
// but has also found an established cluster in which it could not keep its data. The node must then
// keep its metadata: without it, it would adopt whichever of the two remains. c.mu must be held.
func (c *Controller) checkStartOver(v *cluster.View) verdict {
	target := c.findContact(startOver)
	if target == nil || !v.Lineage().Partial {
		return verdict{}
	}
	for _, k := range c.sortedContacts() {
		matchesID := c.opts.File.ID == "" || k.Cluster.Has(c.opts.File.ID)
		mayBeSource := matchesID && established(k.Cluster) && !k.Quarantine.needsOperator()
		if mayBeSource && k.verdict.Code == foreign && !k.Cluster.SameCluster(target.Cluster) {
			return verdict{twoClusters, target.Node + " and " + k.Node}
		}
	}
	return verdict{}
}

// verified reports whether this disk is known to be recent enough for the given garbage collection
// epoch. Either the node has reached that epoch, or it was accepted by a peer that has reached the
// epoch and has met all members.
func (c *Controller) verified(epoch uint64) bool {
	return c.opts.State.View().Epoch() >= epoch || slices.ContainsFunc(c.sortedContacts(), func(k *contact) bool {
		return k.MetAll && k.Epoch >= epoch && !k.verdict.needsOperator()
	})
}

// chooseSource returns the peer from which an empty node fetches the metadata, or the reason why
// it has to wait. If it returns neither, the node has found no cluster.
func (c *Controller) chooseSource() (*contact, verdict) {
	found := slices.DeleteFunc(c.sortedContacts(), func(k *contact) bool { return k.Empty || k.verdict.Code == clusterNotFound })
	if len(found) == 0 {
		if c.founding().isForbidden() {
			return nil, verdict{clusterNotFound, cmp.Or(c.opts.File.ID, c.opts.File.Name)}
		}
		return nil, verdict{}
	}
	first := found[0]
	if found = slices.DeleteFunc(found, func(k *contact) bool { return k.Quarantine.needsOperator() }); len(found) == 0 {
		return nil, verdict{noSource, first.Node}
	}
	best := slices.MaxFunc(found, func(a, b *contact) int { return compareClusters(a.Cluster, b.Cluster) })
	var sources []*contact
	var horizon uint64
	for _, k := range found {
		if k == best || k.Cluster.SameCluster(best.Cluster) {
			sources, horizon = append(sources, k), max(horizon, k.Horizon)
		} else if established(k.Cluster) || sideOf(k, found).standsAgainst(sideOf(best, found)) {
			return nil, verdict{twoClusters, best.Node + " and " + k.Node}
		}
	}
	latest := slices.MaxFunc(sources, func(a, b *contact) int { return cmp.Compare(a.Peer.Version, b.Peer.Version) }).Peer
	sources = slices.DeleteFunc(sources, func(k *contact) bool {
		return k.Epoch < horizon || !k.Peer.isMember() || k.Peer.Life < latest.Life
	})
	if len(sources) == 0 || !latest.isMember() {
		return nil, verdict{Code: notMember}
	}
	return slices.MaxFunc(sources, func(a, b *contact) int {
		return cmp.Or(compareBools(b.fetchFailed, a.fetchFailed), compareBools(b.Surveying, a.Surveying), cmp.Compare(a.Epoch, b.Epoch))
	}), verdict{}
}

func (c *Controller) sortedContacts() []*contact {
	return slices.SortedFunc(maps.Values(c.mu.contacts), func(a, b *contact) int { return cmp.Compare(a.Node, b.Node) })
}

// findContact returns the first contact, by node ID, that has one of the verdicts on this node.
func (c *Controller) findContact(codes ...code) *contact {
	var first *contact
	for _, k := range c.mu.contacts {
		if slices.Contains(codes, k.verdict.Code) && (first == nil || k.Node < first.Node) {
			first = k
		}
	}
	return first
}
