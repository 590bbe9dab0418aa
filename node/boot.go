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
	// peerMaxBackoff and peerSilence let a node that returns be found within a second: the first bounds the
	// pause between two attempts to connect, the second how long a connection is kept that says nothing
	// (behind a healed cut TCP itself would wait for twice as long as the cut has lasted).
	peerMaxBackoff = 400 * time.Millisecond
	peerSilence    = 3 * time.Second
	// peerInflightBytes bounds the memory of the messages on one connection, on each of its ends.
	peerInflightBytes = 64 << 20
	// placementInterval is the pause between checks whether a joining node has partitions.
	placementInterval = 250 * time.Millisecond
	// restartedFor is how long a node that was killed leaves writes to steadier ones, where it would crowd contexts.
	restartedFor = time.Hour
	// handoffEvery is the pause between two looks at the hints.
	handoffEvery = 500 * time.Millisecond
	// repairQueue bounds the replicas that wait for read repair.
	repairQueue = 1024
	// dropEvery is the pause between two looks for data of purged keyspaces.
	dropEvery = 30 * time.Second
	// repairMost and repairLeast bound what background work moves, in bytes per second.
	repairMost  = 128 << 20
	repairLeast = 256 << 10
	// moveEvery is the pause between two steps of a change of the membership.
	moveEvery = 500 * time.Millisecond
	// rememberEvery is the pause between two questions whether all members can keep ancestors, while a keyspace waits for that.
	rememberEvery = 2 * time.Second
	// sweepEvery is the pause between two looks for modules that nobody needs.
	sweepEvery = time.Hour
	// sureTimeout bounds how long readiness waits for the comparison with peers, sureEvery is the pause between
	// two looks.
	sureTimeout = 2 * time.Second
	sureEvery   = 20 * time.Millisecond
	// mergePatience bounds how long a read waits for a module that this node has not compiled yet.
	mergePatience = 500 * time.Millisecond
)

// becomeReady does what must happen before this node mints dots.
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
	n.awaitSure()
	n.awaitClocks()
	for n.admission.CheckServing() != nil && n.ctx.Err() == nil {
		jobs.Pause(n.ctx, placementInterval)
	}
	if n.ctx.Err() == nil {
		close(n.ready)
		n.log.Info("node ready", "http", n.self.HTTP)
	}
}

// awaitSure gives a node that was stopped uncleanly, or has an empty disk, the time to compare itself with
// its peers: until then its answers do not count, and with all nodes in that state no read succeeds.
func (n *Node) awaitSure() {
	began := n.o.Now()
	t := time.NewTicker(sureEvery)
	defer t.Stop()
	for n.repairer.Unsure() && n.o.Now().Sub(began) < sureTimeout {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// restarted reports whether this node was started lately, after an unclean shutdown. The first start of a disk comes after none.
func (n *Node) restarted() bool {
	return n.store.Identity().Incarnation > 1 && !n.store.CleanBoot() && n.o.Now().Sub(n.opened) < restartedFor
}

func (n *Node) isReady() bool {
	select {
	case <-n.ready:
		return true
	default:
		return false
	}
}

// readiness is what /readyz answers.
func (n *Node) readiness() error {
	if err := n.barred(); err != nil {
		return err
	}
	if n.shut != "" {
		return errors.New("other machines cannot reach this node: " + n.shut)
	}
	if !n.isReady() {
		if err := n.resolvers.BindError(); err != nil {
			return fmt.Errorf("the node is starting: %v", err)
		}
		return errors.New("the node is starting")
	}
	return nil
}

// quorum says why reads or writes would not find their quorum now, nil if they would. With sloppy quorums any nodes of the ring will do.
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

// followMetadata does on this disk what the cluster's metadata says: data of purged keyspaces goes,
// modules are fetched and compiled.
func (n *Node) followMetadata(j *jobs.Job) {
	again := time.NewTicker(dropEvery)
	defer again.Stop()
	sweep := time.NewTicker(sweepEvery)
	defer sweep.Stop()
	shadows, warned := make(map[string][32]byte), make(map[string]bool)
	n.resolvers.FollowShadows(shadows, false)
	remember := time.NewTimer(0)
	defer remember.Stop()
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
			remember.Reset(0)
		case <-remember.C:
			// That not all members can keep ancestors yet is said where it is asked for.
			if err := n.Keyspaces().Remember(n.ctx); err != nil {
				n.log.Debug("ancestors are not kept yet", "err", err)
				remember.Reset(rememberEvery)
			}
		case <-again.C:
			n.dropKeyspaces()
			n.resolvers.PreloadActive()
			n.resolvers.FollowShadows(shadows, true)
		case <-sweep.C:
			if err := n.resolvers.Sweep(n.ctx, n.laws.Forget); err != nil {
				n.log.Error("failed to remove unused resolver modules", "err", err)
			}
		}
	}
}

// dropKeyspaces removes the data of purged keyspaces, and what a write that was on its way left behind
// the last time.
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
