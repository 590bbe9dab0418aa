package admit

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/config"
	"dynamo/node/jobs"
	"dynamo/node/peer"
)

const (
	// foundingDelay is how long an empty node looks for a cluster before it founds one.
	foundingDelay = 2 * time.Second
	// connectTimeout is how long an admitted node waits for peers that are still starting.
	connectTimeout = 2 * time.Second
	probeTimeout   = time.Second
	// Rounds of probes are roundInterval apart, or startInterval while the node looks for a cluster.
	roundInterval = time.Second
	startInterval = 250 * time.Millisecond
	retryInterval = 20 * time.Millisecond
	// backoffDelay outlasts the time for which the transport repeats the result of a failed dial.
	backoffDelay = 500 * time.Millisecond
)

// Run probes peers and acts on their verdicts until ctx ends. After an error the node must stop.
func (c *Controller) Run(ctx context.Context) error {
	searching, cancel := context.WithTimeout(ctx, foundingDelay)
	defer cancel()
	joined := sync.OnceFunc(func() { close(c.joined) })
	rounds := time.NewTicker(roundInterval)
	defer rounds.Stop()
	for connected := false; ; {
		c.probe(ctx, c.peersToProbe())
		if ctx.Err() != nil {
			return nil
		}
		if err := c.act(ctx, searching.Err() != nil); err != nil {
			return err
		}
		if c.Refusal() == nil && !connected {
			c.connect(ctx)
		}
		var retry <-chan time.Time
		err := c.Refusal()
		if connected = err == nil; connected {
			joined()
		} else if errors.Is(err, errStarting) {
			retry = time.After(startInterval)
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-rounds.C:
			c.expireApplicants()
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
	all := c.Refusal() != nil || c.mu.legacy.recount
	c.mu.legacy.recount = false
	probe := make(map[string]bool)
	for _, n := range c.o.File.Nodes {
		k := c.mu.contacts[n.ID]
		probe[n.ID] = all || k != nil && k.verdict.Code == foreign
	}
	for _, m := range c.o.State.View().Members {
		k := c.mu.contacts[m.ID]
		probe[m.ID] = all || c.mu.sessions[m.ID] == nil || k != nil && k.err != nil || len(c.candidates(m.ID)) > 1
	}
	maps.DeleteFunc(probe, func(id string, wanted bool) bool { return !wanted || id == c.o.Self })
	return slices.Sorted(maps.Keys(probe))
}

// probe calls nodes, which exchanges credentials wherever there is no connection.
func (c *Controller) probe(ctx context.Context, nodes []string) map[string]error {
	results := make(map[string]error)
	if len(nodes) == 0 {
		return results
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			err := c.o.Probe(ctx, node)
			if _, refused := errors.AsType[*peer.Refused](err); err == nil || refused {
				c.o.State.Observe(node, err) // gossip reports a refused node as reachable
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			results[node] = err
			if errors.Is(err, peer.ErrUnreachable) && !errors.Is(err, peer.ErrNotYet) || errors.Is(err, context.DeadlineExceeded) {
				c.mu.dialFailures[node]++
			}
		})
	}
	wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countVotes(results)
	c.evaluate()
	return results
}

// connect opens connections to the members that are running and fetches their metadata.
func (c *Controller) connect(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	c.mu.Lock()
	var nodes []string
	for _, m := range c.o.State.View().Members {
		if c.mu.contacts[m.ID] != nil {
			nodes = append(nodes, m.ID)
		}
	}
	c.mu.Unlock()
	for pause := retryInterval; ; pause = min(2*pause, startInterval) {
		results := c.probe(waiting, nodes)
		nodes = slices.DeleteFunc(nodes, func(id string) bool { return !errors.Is(results[id], peer.ErrNotYet) })
		if len(nodes) == 0 || c.Refusal() != nil || !jobs.Pause(waiting, pause) {
			break
		}
	}
	c.o.State.Meet(ctx)
}

// act takes the step that follows from the verdicts on this node.
func (c *Controller) act(ctx context.Context, mayFound bool) error {
	c.mu.Lock()
	restart, empty, surveying := c.mu.local.SetAside, c.mu.empty, c.mu.surveying
	quarantined, legacy := c.mu.quarantine.needsOperator(), c.mu.legacy
	yield, outdated := c.findContact(startOver) != nil, c.findContact(renew) != nil
	c.mu.Unlock()
	if err := c.saveLocal(); err != nil {
		return err
	}
	switch {
	case restart:
		return ErrRestart
	case empty:
		return c.findCluster(ctx, mayFound)
	case yield, legacy.rejection != "" && c.o.State.View().Lineage().Partial && !c.used():
		return c.startOver()
	case quarantined:
		return nil
	case outdated, legacy.bootSeen:
		return c.renew(ctx, legacy.bootSeen)
	case surveying:
		return c.endSurvey()
	case !c.o.State.View().Used() && c.used():
		return c.o.State.MarkUsed()
	}
	return nil
}

// used reports whether the cluster has data, or a keyspace that is not from the cluster file.
func (c *Controller) used() bool {
	v, initial := c.o.State.View(), c.o.File.BirthKeyspaces()
	for _, ks := range v.Keyspaces() {
		if !slices.ContainsFunc(initial, func(k config.Keyspace) bool { return k.Name == ks.Name }) {
			return true
		}
	}
	return v.Used() || len(c.storedKeyspaces()) > 0
}

// findCluster makes an empty node adopt the cluster of its peers, or found one.
func (c *Controller) findCluster(ctx context.Context, mayFound bool) error {
	if !c.o.State.Fresh() {
		return c.enterCluster() // a peer has sent the metadata
	}
	c.mu.Lock()
	source, _ := c.chooseSource()
	blocked := c.mu.quarantine.needsOperator() || c.mu.legacy.rejection != ""
	allEmpty, hasLegacyPeers := c.metAll() && len(c.mu.sessions) == 0, len(c.mu.sessions) > 0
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
		c.o.State.Expect(source.disk)
		c.o.State.SyncWith(source.Node)
		c.mu.Lock()
		source.fetchFailed = c.o.State.Fresh()
		c.mu.Unlock()
	case hasLegacyPeers:
		c.o.State.Meet(ctx)
	}
	if c.o.State.Fresh() && (source != nil || !mayFound && !allEmpty) {
		return nil
	}
	return c.enterCluster()
}

// enterCluster records an empty node in the metadata that it has adopted or derived from its file.
func (c *Controller) enterCluster() error {
	if err := c.o.State.Trust(); err != nil {
		return err
	}
	c.o.Recover()
	c.mu.Lock()
	c.mu.owner, c.mu.life = c.o.Self, c.o.State.View().MemberState(c.o.Self).Life
	c.mu.Unlock()
	return c.activate()
}

// endSurvey activates a node against which no peer has objected.
func (c *Controller) endSurvey() error {
	c.mu.Lock()
	first, confirmed := c.mu.claim.Process != c.process, c.metAll() && !c.moved
	for _, k := range c.mu.contacts {
		if _, member := c.o.State.View().Member(k.Node); member && (k.Empty || k.verdict.Code != admitted) {
			confirmed = false
		}
	}
	wasQuarantined := c.mu.wasQuarantined
	c.mu.Unlock()
	if wasQuarantined {
		c.o.Recover()
	}
	// A copy of a cleanly stopped directory would reuse the dots of the original. Only a member that
	// has seen the original run again can tell.
	if first && !confirmed && c.o.Disk.Resumed() {
		if err := c.o.Disk.RaiseIncarnation(); err != nil {
			return fmt.Errorf("raise the incarnation: %w", err)
		}
	}
	return c.activate()
}

// activate records this process as the current one of its member and begins to admit peers.
func (c *Controller) activate() error {
	self, lineage := identityOf(c.o.Hello()), c.o.State.View().Lineage()
	c.mu.Lock()
	life, latest := c.mu.life, uint64(0)
	for _, k := range c.mu.contacts {
		if !k.Empty && k.Cluster.SameCluster(lineage) {
			latest = max(latest, k.Peer.Claim.Version)
		}
	}
	c.mu.Unlock()
	claim, err := c.o.State.Claim(self, life, latest)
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

// renew gives a snapshot or an earlier disk a new ID. The node keeps its data and catches up.
func (c *Controller) renew(ctx context.Context, refusedByLegacy bool) error {
	c.o.Logger.Warn("this data directory is an old copy: it gets a new identity and catches up with the other replicas")
	if err := c.replaceIdentity(); err != nil {
		return err
	}
	if refusedByLegacy {
		jobs.Pause(ctx, backoffDelay)
	}
	c.o.Recover()
	if err := c.activate(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.generation++
	c.mu.legacy.bootSeen = false
	for _, k := range c.mu.contacts {
		if k.verdict.Code == renew {
			k.verdict = verdict{}
		}
	}
	c.evaluate()
	return nil
}

// startOver makes the node empty again, apart from its data. The new disk ID keeps the cluster that
// it leaves from being mistaken for the one that it adopts.
func (c *Controller) startOver() error {
	c.o.Logger.Warn("discarding this node's cluster metadata in favour of its peers'; its data is kept")
	if err := c.replaceIdentity(); err != nil {
		return err
	}
	if err := c.o.State.Reset(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.empty = true
	clear(c.mu.applicants)
	clear(c.mu.legacy.votes)
	c.forgetVerdicts()
	c.evaluate()
	c.wakeUp()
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
	if err := c.o.Disk.RenewIdentity(); err != nil {
		return fmt.Errorf("renew the disk identity: %w", err)
	}
	return nil
}

// forgetVerdicts is called when the node enters or leaves a cluster. c.mu must be held.
func (c *Controller) forgetVerdicts() {
	c.mu.generation++
	for _, k := range c.mu.contacts {
		k.verdict = verdict{Code: notYet}
	}
}
