package assembly

import (
	"context"
	"sync"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/repair"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

const (
	// handoffInterval is the pause between attempts to deliver hints.
	handoffInterval = 500 * time.Millisecond
	// repairQueue is the capacity of the read repair queue.
	repairQueue = 1024
	// maxRepairRate and minRepairRate bound background transfers, in bytes per second.
	maxRepairRate = 128 << 20
	minRepairRate = 256 << 10
	// corruptRetryInterval is the pause before a failed repair of a corrupt record is retried.
	corruptRetryInterval = 2 * time.Second
	// recoveryProbeTimeout is how long a recovering node waits for a member, in addition to the round trips.
	recoveryProbeTimeout = 400 * time.Millisecond
	// maxPendingCorrupt limits the corrupt records that are queued for repair.
	maxPendingCorrupt = 4096
)

// openCorruptionRepairer starts the repair of corrupt records.
func (n *Node) openCorruptionRepairer() error {
	n.corruptionRepairer = repair.StartCorruptionRepairer(repair.CorruptionOptions{
		Self:      n.opts.ID,
		Transport: n.transport,
		Members:   n.state,
		Flights:   n.inflight,
		Replicas: func(p ring.Partition, keyspace uint64) (primaries, fallbacks []string) {
			return repair.ReplicasOf(n.state.View(), p, keyspace)
		},
		Restore: n.store.RestoreCorrupt,
		Replace: func(ctx context.Context, ref store.Ref, o causal.Object) (bool, error) {
			return n.store.ReplaceCorrupt(ctx, ref, repair.Replacement(n.state.View(), ref.Keyspace, o))
		},
		Discard:     n.store.DiscardCorrupt,
		MarkLost:    n.store.MarkLost,
		RetryEvery:  corruptRetryInterval,
		CallTimeout: n.opts.Cluster.Limits.RequestTimeout,
		Pending:     maxPendingCorrupt,
		Logger:      n.log,
	})
	n.onClose(func(context.Context) error {
		n.corruptionRepairer.Close()
		if n.corruptionRepairer.Stats().Pending > 0 {
			n.store.KeepRecovering() // the next start finds the records again
		}
		return nil
	})
	return nil
}

// onCorrupt queues an unreadable record for repair. Records found during startup are skipped,
// because a later read finds them again.
func (n *Node) onCorrupt(ref store.Ref) {
	if n.serving.Load() {
		n.corruptionRepairer.Enqueue(ref)
	}
}

func (n *Node) openRepairer() error {
	n.repairer = repair.Start(repair.Options{
		Self:         n.opts.ID,
		Disk:         func() causal.NodeID { return n.store.Identity().Node },
		Process:      n.nonce,
		Transport:    n.transport,
		Hints:        n.store,
		Flights:      n.inflight,
		Members:      n.state,
		Trees:        n.store,
		Copies:       n.replica,
		OnDamaged:    n.corruptionRepairer.EnqueueDamaged,
		Checker:      n.store,
		Votes:        n.voter,
		Meta:         n.store,
		Merger:       n.lawCheckingMerger(),
		View:         n.state.View,
		Probe:        n.probeForRecovery,
		Unclean:      !n.store.CleanBoot(),
		SettleAfter:  n.opts.Cluster.Limits.SettleAfter,
		Now:          n.opts.Now,
		Age:          n.store.Clock().Age,
		Draw:         n.randN,
		Throttle:     repair.ThrottleOptions{Most: maxRepairRate, Least: minRepairRate, Every: time.Second, Now: n.opts.Now},
		ShortOfSpace: n.store.RecentlyFull,
		HintMaxAge:   n.opts.Cluster.Limits.HintMaxAge,
		Local: func(ctx context.Context, t wire.Target, o causal.Object) error {
			return n.replica.Apply(ctx, t, o, "", store.Sync)
		},
		Checkpoint: func(ctx context.Context, keyspace string, key []byte) (unmerged, deferred bool) {
			if !n.serving.Load() {
				return false, false
			}
			return n.coordinator.Checkpoint(ctx, keyspace, key)
		},
		Gaps:         n.store,
		History:      n.replica,
		HistoryStats: n.store.HistoryStats,
		RaiseHorizon: n.state.RaiseHorizon,

		RecordCollection: n.state.RecordCollection,
		Keys:             n.replica.Keys,
		HandoffEvery:     handoffInterval,
		CallTimeout:      n.opts.Cluster.Limits.RequestTimeout,
		QueueLength:      repairQueue,
		QueueBytes:       int(n.memory.ReadRepairBytes),
		Logger:           n.log,
	})
	n.onClose(func(context.Context) error {
		n.repairer.Close()
		if n.repairer.Backlog().Recovering() {
			n.store.KeepRecovering()
		}
		return nil
	})
	return nil
}

// probeForRecovery returns an error if a member does not serve requests. It first waits until this node has
// joined, because the members refuse its messages before that.
func (n *Node) probeForRecovery(ctx context.Context, id string) error {
	select {
	case <-n.admission.Joined():
	case <-ctx.Done():
		return ctx.Err()
	}
	if !n.state.Reachable(id) && !n.state.AnsweredWithin(id, time.Minute) {
		return peer.ErrUnreachable // the failure detector is probing it already
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryProbeTimeout+2*n.state.Distance(id))
	defer cancel()
	return n.probe(ctx, id)
}

func (n *Node) openWipeChecker() error {
	n.wipeChecker = n.repairer.StartWipeChecker(repair.WipeOptions{Disk: n.store, History: n.replica.History, SyncMetadata: n.state.SyncWith})
	return nil
}

// onUnpurge is called when a keyspace that this node had already purged is undeleted. The node
// then recovers, and does not vote until it has fetched the data again.
func (n *Node) onUnpurge() {
	n.unpurged.Store(true)
	if n.serving.Load() {
		n.repairer.RecoverVotes()
	}
}

// expiryGrace returns, for one sweep, how long a tree keeps values after their deadline. With exact
// merges, a renewal that this node has missed keeps them alive, and a marker would erase them on all
// replicas.
func (n *Node) expiryGrace() func(store.TreeID) time.Duration {
	v := n.state.View()
	lag := sync.OnceValue(func() func(store.TreeID) time.Duration { return n.repairer.Lag(n.ctx) })
	return func(id store.TreeID) time.Duration {
		if ks, ok := v.StoredByID(id.Keyspace); !ok || !n.merger.Exact(replica.PolicyOf(v, ks)) {
			return 0
		}
		return lag()(id)
	}
}
