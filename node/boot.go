package node

import (
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/trash"
	"dynamo/node/jobs"
)

const (
	// probeTimeout bounds the wait for the other members' clocks.
	probeTimeout = time.Second
	// peerMaxBackoff limits the pause between connection attempts, so that a returning node is
	// found within a second. peerSilenceTimeout closes an unresponsive connection: after a network
	// partition heals, TCP's own backoff could take twice as long as the partition lasted.
	peerMaxBackoff     = 400 * time.Millisecond
	peerSilenceTimeout = 3 * time.Second
	// peerInflightBytes limits the memory for messages at each end of a connection.
	peerInflightBytes = 64 << 20
	// placementInterval is the pause between checks whether a joining node has partitions.
	placementInterval = 250 * time.Millisecond
	// recentRestartPeriod is how long after a crash a node forwards writes that would add its new
	// actor to an already large context.
	recentRestartPeriod = time.Hour
	// handoffInterval is the pause between attempts to deliver hints.
	handoffInterval = 500 * time.Millisecond
	// repairQueue is the capacity of the read repair queue.
	repairQueue = 1024
	// dropInterval is the pause between checks for data of purged keyspaces.
	dropInterval = 30 * time.Second
	// maxRepairRate and minRepairRate bound background transfers, in bytes per second.
	maxRepairRate = 128 << 20
	minRepairRate = 256 << 10
	// moveInterval is the pause between the steps of a membership change.
	moveInterval = 500 * time.Millisecond
	// ancestorsRetryInterval is the pause between checks whether all members support ancestors,
	// while a keyspace is waiting to enable them.
	ancestorsRetryInterval = 2 * time.Second
	// moduleGCInterval is the pause between removals of unused resolver modules.
	moduleGCInterval = time.Hour
	// recoveryTimeout limits how long recovery delays readiness.
	recoveryTimeout      = 2 * time.Second
	recoveryPollInterval = 20 * time.Millisecond
	// moduleLoadTimeout limits how long a read waits for a module to be compiled.
	moduleLoadTimeout = 500 * time.Millisecond
)

// becomeReady runs the startup steps that must finish before this node issues dots.
func (n *Node) becomeReady() {
	select {
	case <-n.admission.Joined():
	case <-n.ctx.Done():
		return
	}
	n.jobs.Start("clocks", func(*jobs.Job) { n.watchClocks() })
	n.startFormat()
	n.dropKeyspaces()
	n.jobs.Start("trash", n.maintainTrash)
	n.resolvers.BindFirst(n.ctx, n.o.Cluster.BirthKeyspaces())
	n.resolvers.LoadActive(n.ctx, true)
	n.awaitRecovery()
	n.awaitClocks()
	for n.admission.CheckServing() != nil && n.ctx.Err() == nil {
		jobs.Pause(n.ctx, placementInterval)
	}
	if n.ctx.Err() == nil {
		close(n.ready)
		n.log.Info("node ready", "http", n.self.HTTP)
	}
}

// awaitRecovery gives anti-entropy time to run after an unclean shutdown or on an empty disk. Until
// it has run, this node does not count toward R, so reads fail if all nodes are recovering.
func (n *Node) awaitRecovery() {
	began := n.o.Now()
	t := time.NewTicker(recoveryPollInterval)
	defer t.Stop()
	for n.repairer.Unsure() && n.o.Now().Sub(began) < recoveryTimeout {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// restarted reports whether this node recently started after an unclean shutdown. The first start
// on a new disk does not count.
func (n *Node) restarted() bool {
	return n.store.Identity().Incarnation > 1 && !n.store.CleanBoot() && n.o.Now().Sub(n.opened) < recentRestartPeriod
}

func (n *Node) isReady() bool {
	select {
	case <-n.ready:
		return true
	default:
		return false
	}
}

// readiness returns the error that /readyz reports, or nil.
func (n *Node) readiness() error {
	if err := n.checkServing(); err != nil {
		return err
	}
	if n.unreachableReason != "" {
		return errors.New("other machines cannot reach this node: " + n.unreachableReason)
	}
	if !n.isReady() {
		if err := n.resolvers.BindError(); err != nil {
			return fmt.Errorf("the node is starting: %v", err)
		}
		return errors.New("the node is starting")
	}
	return nil
}

// quorum returns an error if too few nodes are reachable for the R or W of some keyspace. Quorums
// are sloppy, so every node in the ring counts.
func (n *Node) quorum() error {
	v, reached, placed := n.state.View(), 0, 0
	for _, m := range v.Members {
		if v.Placed(m.ID) {
			placed++
			if n.state.Reachable(m.ID) {
				reached++
			}
		}
	}
	for _, ks := range v.Keyspaces() {
		if need := max(ks.R, ks.W); reached < need {
			return fmt.Errorf("this node reaches %d of %d nodes, itself included; keyspace %s needs %d", reached, placed, ks.Name, need)
		}
	}
	return nil
}

// metadataChanged wakes followMetadata and the format gate; it never blocks.
func (n *Node) metadataChanged(v *cluster.View) {
	if n.connected.Load() {
		n.admission.MetadataChanged(v)
	}
	for _, wake := range []chan struct{}{n.changed, n.formatChanged} {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// followMetadata applies metadata changes locally. It deletes the data of purged keyspaces, and
// fetches and compiles resolver modules.
func (n *Node) followMetadata(j *jobs.Job) {
	drop := time.NewTicker(dropInterval)
	defer drop.Stop()
	moduleGC := time.NewTicker(moduleGCInterval)
	defer moduleGC.Stop()
	shadows, warned := make(map[string][32]byte), make(map[string]bool)
	n.resolvers.FollowShadows(shadows, false)
	ancestors := time.NewTimer(0)
	defer ancestors.Stop()
	for {
		for _, w := range n.warnings(n.state.View()) {
			if !warned[w] {
				warned[w] = true
				n.log.Warn("the cluster needs attention", "reason", w)
			}
		}
		j.Is(jobs.Idle)
		select {
		case <-n.ctx.Done():
			return
		case <-n.changed:
			j.Is(jobs.Busy)
			if n.state.View().Moving() {
				n.repairer.Hurry()
			}
			n.dropKeyspaces()
			n.resolvers.FollowShadows(shadows, false)
			n.resolvers.LoadActive(n.ctx, false)
			ancestors.Reset(0)
		case <-ancestors.C:
			// The request that enabled ancestors reports this error to the user.
			if err := n.Keyspaces().Remember(n.ctx); err != nil {
				n.log.Debug("ancestors are not kept yet", "err", err)
				ancestors.Reset(ancestorsRetryInterval)
			}
		case <-drop.C:
			n.dropKeyspaces()
			n.resolvers.PreloadActive()
			n.resolvers.FollowShadows(shadows, true)
		case <-moduleGC.C:
			if err := n.resolvers.Sweep(n.ctx, n.laws.Forget); err != nil {
				n.log.Error("failed to remove unused resolver modules", "err", err)
			}
		}
	}
}

// dropKeyspaces deletes the data of purged keyspaces, including writes that were in flight during
// the previous call.
func (n *Node) dropKeyspaces() {
	if err := n.store.DropKeyspaces(n.state.View().PurgedIDs()); err != nil {
		n.log.Error("failed to remove the data of deleted keyspaces", "err", err)
	}
}

// onUnpurge keeps this node out of read quorums until it has fetched the keyspace that it had purged.
func (n *Node) onUnpurge() {
	if n.unpurged.Store(true); n.serving.Load() {
		n.repairer.Recover()
	}
}

func (n *Node) maintainTrash(j *jobs.Job) {
	trash.Run(n.ctx, trash.Options{
		Self:      n.o.ID,
		Retention: n.o.Cluster.Limits.TrashRetention,
		Metadata:  n.state,
		Disk:      n.store,
		Logger:    n.log,
	}, j)
}
