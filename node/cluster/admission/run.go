package admission

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
)

const (
	// connectTimeout is how long an admitted node waits for peers that are still starting.
	connectTimeout = 2 * time.Second
	probeTimeout   = time.Second
	// surveyGrace is how long a restarted node waits for the other members once a majority has answered.
	surveyGrace = 300 * time.Millisecond
	// Rounds of probes are roundInterval apart, or startInterval while the node looks for a cluster.
	roundInterval = time.Second
	startInterval = 250 * time.Millisecond
	retryInterval = 20 * time.Millisecond
)

// Run probes peers and acts on their verdicts until ctx ends. After an error the node must stop.
func (c *Controller) Run(ctx context.Context) error {
	joined := sync.OnceFunc(func() { close(c.joined) })
	rounds := time.NewTicker(roundInterval)
	defer rounds.Stop()
	logWait := sync.OnceFunc(func() { c.opts.Logger.Info("waiting for other nodes", "reason", c.Refusal()) })
	for connected := false; ; {
		c.lookUpSeed(ctx)
		c.probe(ctx, c.peersToProbe())
		if ctx.Err() != nil {
			return nil
		}
		if err := c.applyVerdicts(); err != nil {
			return err
		}
		if c.Refusal() == nil && !connected {
			c.connect(ctx)
		}
		var retry <-chan time.Time
		err := c.Refusal()
		connected = err == nil
		if connected {
			joined()
		} else if errors.Is(err, errStarting) {
			retry = time.After(startInterval)
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-rounds.C:
			c.expireApplicants()
			if c.isWaitingForNodes() {
				logWait()
			}
		case <-c.wake:
			jobs.Pause(ctx, retryInterval)
		}
	}
}

// peersToProbe returns all known nodes while this one is not admitted. Otherwise it returns those
// whose admission or address is in question.
func (c *Controller) peersToProbe() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.Refusal() != nil || c.mu.peerVotes.recount
	c.mu.peerVotes.recount = false
	probe := make(map[string]bool)
	for _, id := range c.mu.seeds {
		probe[id] = all
	}
	for _, n := range c.opts.File.Nodes {
		k := c.mu.contacts[n.ID]
		probe[n.ID] = all || (k != nil && k.verdict.Code == foreign)
	}
	for _, m := range c.opts.State.View().Members {
		k := c.mu.contacts[m.ID]
		s := c.mu.sessions[m.ID]
		notAdmitted := s == nil || s.needsProtocolCheck || (k != nil && k.err != nil)
		probe[m.ID] = all || notAdmitted || len(c.candidates(m.ID)) > 1
	}
	maps.DeleteFunc(probe, func(id string, wanted bool) bool { return !wanted || id == c.opts.Self })
	return slices.Sorted(maps.Keys(probe))
}

// probe sends a request to each node and returns the results. If there is no connection yet, the
// request causes a handshake and thus an exchange of credentials.
func (c *Controller) probe(ctx context.Context, nodes []string) map[string]error {
	results := make(map[string]error)
	if len(nodes) == 0 {
		return results
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	// A member whose machine is off must not delay the start of a node that has a majority without it.
	grace := time.AfterFunc(probeTimeout, cancel)
	grace.Stop()
	defer grace.Stop()
	members := cluster.IDs(c.opts.State.View().Members)
	missing := len(members) / 2
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			err := c.opts.Probe(ctx, node)
			c.checkProtocol(ctx, node)
			wasAbandoned := errors.Is(ctx.Err(), context.Canceled) || (ctx.Err() != nil && !c.hasJoined())
			if err != nil && wasAbandoned {
				c.opts.State.Suspect(node) // so that the next steps of the start do not wait for it either
			}
			if _, refused := errors.AsType[*peer.Refused](err); err == nil || refused {
				c.opts.State.Observe(node, err) // gossip reports a refused node as reachable
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			results[node] = err
			c.mu.incompatible[node].noteProbe(err)
			hasAnswered := err == nil || errors.Is(err, peer.ErrStarting)
			if hasAnswered && slices.Contains(members, node) {
				missing--
				if missing == 0 && !c.hasJoined() && !c.mu.empty {
					grace.Reset(surveyGrace + 4*c.opts.State.Distance(node))
				}
			}
			if (errors.Is(err, peer.ErrUnreachable) && !errors.Is(err, peer.ErrStarting)) || errors.Is(err, context.DeadlineExceeded) {
				c.mu.dialFailures[node]++
			}
		})
	}
	wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countVotes(results)
	c.forgetStoppedEmptyPeers(results)
	c.noteFailedHandshakes(results)
	c.evaluate()
	return results
}

func (c *Controller) hasJoined() bool {
	select {
	case <-c.joined:
		return true
	default:
		return false
	}
}

// connect opens connections to the members that are running and fetches their metadata.
func (c *Controller) connect(ctx context.Context) {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	var nodes []string
	for _, m := range c.opts.State.View().Members {
		if c.mu.contacts[m.ID] != nil {
			nodes = append(nodes, m.ID)
		}
	}
	isRestart := !c.mu.empty
	c.mu.Unlock()
	// A member that cannot finish its start must not delay a node that has a majority without it.
	grace := time.AfterFunc(connectTimeout, cancel)
	defer grace.Stop()
	missing := len(c.opts.State.View().Members) / 2
	for pause := retryInterval; ; pause = min(2*pause, startInterval) {
		results := c.probe(waiting, nodes)
		for id, err := range results {
			if err != nil {
				continue
			}
			missing--
			if missing == 0 && isRestart {
				grace.Reset(surveyGrace + 4*c.opts.State.Distance(id))
			}
		}
		nodes = slices.DeleteFunc(nodes, func(id string) bool { return !errors.Is(results[id], peer.ErrStarting) })
		if len(nodes) == 0 || c.Refusal() != nil || !jobs.Pause(waiting, pause) {
			break
		}
	}
	if waiting.Err() != nil {
		for _, id := range nodes {
			c.opts.State.Suspect(id)
		}
	}
	c.opts.State.SyncReachable(ctx)
}

// applyVerdicts takes the step that follows from the verdicts on this node.
func (c *Controller) applyVerdicts() error {
	c.mu.Lock()
	restart, empty, surveying := c.mu.local.SetAside, c.mu.empty, c.mu.surveying
	quarantined, isRejected := c.mu.quarantine.needsOperator(), c.mu.peerVotes.rejection != ""
	isIncompatible := c.checkCompatible() != nil
	yield := c.findContact(startOver) != nil && c.mu.quarantine.Code != twoClusters
	outdated := c.findContact(renew) != nil
	c.mu.Unlock()
	if err := c.saveLocal(); err != nil {
		return err
	}
	switch {
	case restart:
		return ErrRestart
	case isIncompatible:
		return nil
	case empty:
		return c.findCluster()
	case yield, isRejected && c.opts.State.View().Lineage().Partial && !c.clusterInUse():
		return c.startOver()
	case quarantined:
		return nil
	case outdated:
		return c.renew()
	case surveying:
		return c.endSurvey()
	case !c.opts.State.View().Used() && c.clusterInUse():
		return c.opts.State.MarkUsed()
	}
	return nil
}

// clusterInUse reports whether the cluster has data, or a keyspace that is not from the cluster file.
func (c *Controller) clusterInUse() bool {
	v, initial := c.opts.State.View(), c.opts.File.BootstrapKeyspaces()
	for _, ks := range v.Keyspaces() {
		if !slices.ContainsFunc(initial, func(k config.Keyspace) bool { return k.Name == ks.Name }) {
			return true
		}
	}
	return v.Used() || len(c.storedKeyspaces()) > 0
}

// findCluster makes an empty node adopt the cluster of its peers. If there is none, the node
// bootstraps a new cluster once all members have turned out to be empty; see founding.go.
func (c *Controller) findCluster() error {
	if !c.opts.State.Fresh() {
		return c.enterCluster() // a peer has sent the metadata
	}
	c.mu.Lock()
	source, _ := c.chooseSource()
	blocked := c.mu.quarantine.needsOperator() || c.mu.peerVotes.rejection != ""
	allEmpty := c.allMembersAnswered() && c.allSeedsAnswered() && len(c.mu.sessions) == 0
	if source != nil && !blocked {
		if c.mu.source != "" && c.mu.source != source.Process {
			c.endSessions()
			c.mu.generation++
		}
		c.mu.source, c.mu.surveying = source.Process, false
		maps.Copy(c.mu.local.Distrusted, source.Distrusted)
	}
	c.mu.Unlock()
	switch {
	case blocked:
		return nil
	case source != nil:
		if err := c.saveLocal(); err != nil {
			return err
		}
		c.opts.State.ExpectCluster(source.disk)
		c.opts.State.SyncWith(source.Node)
		c.mu.Lock()
		source.fetchFailed = c.opts.State.Fresh()
		c.mu.Unlock()
	}
	mayBootstrap := source == nil && allEmpty
	if c.opts.State.Fresh() && !mayBootstrap {
		return nil
	}
	return c.enterCluster()
}

// enterCluster records an empty node in the metadata that it has adopted or derived from its file.
func (c *Controller) enterCluster() error {
	if err := c.opts.State.CommitBootstrap(); err != nil {
		return err
	}
	c.opts.Recover()
	c.mu.Lock()
	c.mu.owner, c.mu.life = c.opts.Self, c.opts.State.View().MemberState(c.opts.Self).Life
	c.mu.Unlock()
	return c.activate()
}

// endSurvey ends the phase in which the node only collects verdicts, and activates the node. It is
// called when no peer has objected.
func (c *Controller) endSurvey() error {
	c.mu.Lock()
	first, confirmed := c.mu.claim.Process != c.process, c.allMembersAnswered() && !c.moved
	for _, k := range c.mu.contacts {
		if _, member := c.opts.State.View().Member(k.Node); member && (k.Empty || k.verdict.Code != admitted) {
			confirmed = false
		}
	}
	wasQuarantined := c.mu.wasQuarantined
	c.mu.Unlock()
	if wasQuarantined {
		c.opts.Recover()
	}
	// This directory may be a copy of a cleanly stopped one, and would then reuse the dots of the
	// original. Only a member that has seen the original run again can detect that, so take a new
	// incarnation unless all members have confirmed the disk.
	if first && !confirmed && c.opts.Disk.Resumed() {
		if err := c.opts.Disk.RaiseIncarnation(); err != nil {
			return fmt.Errorf("raise the incarnation: %w", err)
		}
	}
	return c.activate()
}

// activate records this process as the current one of its member and begins to admit peers.
func (c *Controller) activate() error {
	if err := c.opts.Disk.MarkFormat(); err != nil {
		return fmt.Errorf("mark the storage format: %w", err)
	}
	self, lineage := identityOf(c.opts.Hello()), c.opts.State.View().Lineage()
	c.mu.Lock()
	life, latest := c.mu.life, uint64(0)
	for _, k := range c.mu.contacts {
		if !k.Empty && k.Cluster.SameCluster(lineage) {
			latest = max(latest, k.Peer.Claim.Version)
		}
	}
	c.mu.Unlock()
	claim, err := c.opts.State.Claim(self, life, latest)
	if err != nil {
		return err
	}
	c.mu.Lock()
	if c.mu.empty {
		c.forgetVerdicts()
	}
	c.mu.claim, c.mu.local.Disk, c.mu.source = claim, self.Disk, ""
	c.mu.empty, c.mu.wasQuarantined = false, false
	c.mu.surveying = c.mu.quarantine.needsOperator()
	c.evaluate()
	c.mu.Unlock()
	return c.saveLocal()
}

// renew gives the data directory a new disk ID after a peer has recognized it as a snapshot or a
// former disk. The node keeps its data and catches up with the other replicas.
func (c *Controller) renew() error {
	c.opts.Logger.Warn("this data directory is an old copy: it gets a new identity and catches up with the other replicas")
	if err := c.replaceIdentity(); err != nil {
		return err
	}
	c.opts.Recover()
	if err := c.activate(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.generation++
	for _, k := range c.mu.contacts {
		if k.verdict.Code == renew {
			k.verdict = verdict{}
		}
	}
	c.evaluate()
	return nil
}

// startOver discards the node's cluster metadata, so that it can adopt another cluster, and keeps
// its data. It also takes a new disk ID, because two clusters that know a common disk would be
// treated as the same cluster.
func (c *Controller) startOver() error {
	c.opts.Logger.Warn("discarding this node's cluster metadata in favour of its peers'; its data is kept")
	if err := c.replaceIdentity(); err != nil {
		return err
	}
	if err := c.opts.State.Reset(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.empty = true
	clear(c.mu.applicants)
	clear(c.mu.peerVotes.votes)
	c.forgetVerdicts()
	c.evaluate()
	c.wake.Notify()
	return nil
}

// replaceIdentity closes all connections and takes a new disk ID.
func (c *Controller) replaceIdentity() error {
	c.mu.Lock()
	c.mu.surveying = true
	c.mu.generation++
	c.endSessions()
	c.evaluate()
	c.mu.Unlock()
	if err := c.opts.Disk.RenewIdentity(); err != nil {
		return fmt.Errorf("renew the disk identity: %w", err)
	}
	return nil
}

// forgetVerdicts discards the peers' verdicts on this node, which become invalid when it enters or
// leaves a cluster. c.mu must be held.
func (c *Controller) forgetVerdicts() {
	c.mu.generation++
	for _, k := range c.mu.contacts {
		k.verdict = verdict{Code: notYet}
	}
}
