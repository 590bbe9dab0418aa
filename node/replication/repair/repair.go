// Package repair runs the background work that makes replicas converge. A [Repairer] runs:
//
//   - hinted handoff (handoff.go) and read repair (readrepair.go);
//   - anti-entropy over hash trees (antientropy.go, sweep.go, exchange.go, fulldisk.go);
//   - copying missed versions into the version log (gaps.go, gapfill.go);
//   - catching up after a crash (recovery.go) and filling a new disk (refill.go), whose progress is the
//     node's backlog (backlog.go);
//   - copying the votes on conditional writes to new owners and new disks (votes.go, votecopy.go);
//   - storing the merged value of keys that nobody reads after a conflict (checkpoint.go);
//   - deletion of replicas that have moved to other nodes (release.go);
//   - copying all data to the other members before a disk is wiped (wipecheck.go);
//   - garbage collection (collector.go, settle.go) and disk scrubbing (check.go).
//
// A [CorruptionRepairer] restores corrupt records, and a [Throttle] limits the effect of background
// work on clients. [Start] is the entry point.
//
// After a network partition, four independent jobs bring the replicas together:
//
//  1. Hinted handoff delivers the writes that fallbacks took for unreachable primaries.
//  2. Read repair updates the replicas of keys that clients read.
//  3. Anti-entropy finds all remaining differences between the primaries.
//  4. The job for gaps copies the versions that were written and superseded during the partition.
//
// The first three only join objects. Writes from both sides thereby become siblings. With exact merges, the
// key's queue merges them and stores the result, when a read, a write or the job in checkpoint.go asks for
// it. The example in coordinator/internal/queue/doc.go continues from there.
//
// Code that moves objects between nodes registers with replica.InflightTracker before reading them.
// Such a registration is called a flight. A barrier waits for all earlier flights.
package repair

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// Transport reaches other nodes.
type Transport interface {
	Call(ctx context.Context, node string, m wire.Message) (wire.Message, error)
}

// Members provides reachability and key ownership from the cluster state.
type Members interface {
	Reachable(node string) bool
	// Responding is like Reachable, but false for a node that has never answered.
	Responding(node string) bool
	// ReportUnfilled records partitions that were refilled without a complete copy.
	ReportUnfilled(ctx context.Context, u cluster.Unfilled) error
	// ReportLostKeys records partitions whose only copy has lost keys that it cannot name.
	ReportLostKeys(ctx context.Context, u cluster.Unfilled) error
	// Placed reports whether a node is a member with partitions. Hints for other nodes are redirected.
	Placed(node string) bool
	// Primaries returns the owners of a key.
	Primaries(keyspace string, id uint64, key []byte) []string
	// KeyspaceName returns the name for a keyspace ID. If there is none, KeyspaceDropped
	// distinguishes a purged keyspace from an unknown one.
	KeyspaceName(id uint64) (string, bool)
	KeyspaceDropped(id uint64) bool
}

// Hints provides access to the store's hint queues.
type Hints interface {
	ScanQueue(node string, after uint64, fn func(store.Hint) bool) error
	ScanReceipts(ref store.Ref, fn func(causal.Receipt) bool) error
	DeleteHints(all []store.HintContent) (int, error)
	HintStats() map[string]store.HintStat
}

// Options configure a Repairer. All fields are required.
type Options struct {
	// OnDamaged is called for each placeholder that Checker finds.
	OnDamaged func(store.Ref)
	Self      string
	// Process is a random ID chosen at startup, by which other nodes detect a restart.
	Process [16]byte
	// Disk returns the current ID of this node's disk.
	Disk      func() causal.NodeID
	Transport Transport
	Hints     Hints
	// Flights tracks objects in transit between nodes, so that garbage collection and membership
	// changes can wait for them.
	Flights *replica.InflightTracker
	Members Members
	Trees   Trees
	Copies  Copies
	Checker Checker
	Meta    MetaStore
	// Votes, if set, receives the votes that this node copies from other nodes.
	Votes Votes
	// Merger replaces siblings by their merged value during garbage collection.
	Merger Merger
	View   func() *cluster.View
	// Probe, if set, returns an error unless a member serves requests. It must give up within a second.
	Probe func(ctx context.Context, node string) error
	// Unclean means that the previous shutdown was not clean, so the node starts in recovery.
	Unclean bool
	// SettleAfter is how long a key must be unchanged before garbage collection. It must be at
	// least the lifetime of a context token, or a token could resurrect deleted data.
	SettleAfter time.Duration
	// RaiseHorizon, if set, is called before garbage is removed. It makes all members reject disks
	// that are old enough to bring the removed data back.
	RaiseHorizon func(context.Context) error
	// RecordCollection, if set, is [cluster.State.RecordCollection].
	RecordCollection func(context.Context, cluster.Keyspace, time.Duration) error
	// ShortOfSpace, if set, reports whether the disk is full or has recently been.
	ShortOfSpace func() bool
	// Throttle configures the rate limit of background work.
	Throttle ThrottleOptions
	Now      func() time.Time
	// Age returns the age of an index entry or a hint; see store.Store.Clock.
	Age func(changed time.Time) time.Duration
	// Draw returns a random number below n.
	Draw func(n uint64) uint64
	// Local joins an object into this node's own copy, durably.
	Local func(ctx context.Context, t wire.Target, o causal.Object) error
	// Keys lists this node's keys.
	Keys func(ctx context.Context, m *wire.Keys) (*wire.KeysReply, error)
	// Checkpoint stores the merged value of a key if its siblings need the version log. It reports
	// whether readers then get siblings, and whether some are left out.
	Checkpoint func(ctx context.Context, keyspace string, key []byte) (unmerged, deferred bool)
	// Gaps names the versions that this node has missed, and History stores them.
	Gaps    GapStore
	History History
	// HistoryStats, if set, returns the size of the version log and the receipts.
	HistoryStats func() store.HistoryStats
	// HintMaxAge is how long a hint is kept for a node that does not return.
	HintMaxAge time.Duration
	// HandoffEvery is how often the hint queues are polled. It determines how soon a primary catches up.
	HandoffEvery time.Duration
	// CallTimeout bounds one message.
	CallTimeout time.Duration
	// QueueLength limits pending read repairs. The excess is left to later reads or anti-entropy.
	QueueLength int
	// QueueBytes limits the objects of pending read repairs in the same way. The default is 64 MiB.
	QueueBytes int
	Logger     *slog.Logger
}

// Repairer runs the background work of one node until Close.
type Repairer struct {
	opts               Options
	ctx                context.Context
	cancel             context.CancelFunc
	jobs               jobs.Group
	queue              *repairQueue
	stats              counters
	throttle           *Throttle
	recovery           recovery
	refill             refill
	votes              *voteCopier
	move               moveProgress
	sweeps             sweepCounter
	firstSweep         firstSweep
	lastPass           atomic.Pointer[passResult]
	activeSince        activeSince
	antiEntropyTrigger concurrent.Signal
	recoveryTrigger    concurrent.Signal
	// startRoots has the roots of the trees at the start, if the shutdown was unclean. It is immutable.
	startRoots map[store.TreeID]merkle.Digest
	// corruptPeers is the set of peers with which the current sweep could not exchange some key, because its
	// record is corrupt on either side.
	corruptPeers sync.Map
	// messageSlots is a semaphore that enforces maxObjectMessages.
	messageSlots chan struct{}
	sizes        sizeEstimator
	exchanges    exchangeStats
	collector    *collector
	lag          lagTracker
	gaps         gapProgress
	// forks is the result of the last pass of checkpointForks.
	forks atomic.Pointer[map[string]ForkCounts]
}

type counters struct {
	repaired, repairFailed, dropped      atomic.Uint64
	delivered, deliveryFailed            atomic.Uint64
	expired, redirected, droppedKeyspace atomic.Uint64
	released                             atomic.Uint64
}

// Stats are the counters of a Repairer since it started.
type Stats struct {
	// Repaired and RepairFailed count read repairs. Dropped counts those that found the queue full
	// or waited too long.
	Repaired, RepairFailed, Dropped uint64
	// Delivered and DeliveryFailed count hints.
	Delivered, DeliveryFailed uint64
	// Expired counts old hints passed to another primary, Redirected counts hints for former
	// members, and DroppedKeyspace counts hints of purged keyspaces.
	Expired, Redirected, DroppedKeyspace uint64
	// Released counts objects deleted after their transfer to new owners.
	Released uint64
	// Jobs has the state of each job, by name.
	Jobs      map[string]jobs.State
	Exchanges ExchangeStats
	Gaps      GapStats
	Settled   SettleStats
	// Rate is the throttle's limit in bytes per second. P99 is the client latency when it was set.
	Rate float64
	P99  time.Duration
}

// Start starts the jobs.
func Start(o Options) *Repairer {
	r := newRepairer(o)
	r.loadRefill()
	if o.Unclean {
		r.startRoots = make(map[store.TreeID]merkle.Digest)
		for _, id := range o.Trees.Trees() {
			r.startRoots[id], _ = o.Trees.TreeRoot(id)
		}
	}
	r.jobs.Start("read_repair", r.runReadRepair)
	r.jobs.Start("handoff", r.runHandoff)
	r.jobs.Start("check", r.runCheck)
	r.jobs.Start("anti_entropy", r.runAntiEntropy)
	r.jobs.Start("settle", r.collector.run)
	r.jobs.Start("checkpoint", r.runCheckpoints)
	r.jobs.Start("history_gaps", r.runGaps)
	if o.Probe != nil {
		r.jobs.Start("recovery", r.runRecoveryProbes)
	}
	return r
}

func newRepairer(o Options) *Repairer {
	r := &Repairer{
		opts:               o,
		throttle:           NewThrottle(o.Throttle),
		queue:              newRepairQueue(o.QueueLength, cmp.Or(o.QueueBytes, repairQueueBytes), o.Now),
		antiEntropyTrigger: concurrent.NewSignal(),
		recoveryTrigger:    concurrent.NewSignal(),
		messageSlots:       make(chan struct{}, maxObjectMessages),
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.collector = newCollector(o, r.passes())
	r.votes = newVoteCopier(r.ctx, o, r.throttle, &r.move.fetchedBytes)
	if o.Unclean {
		r.recovery.begin(o.Now())
	}
	r.refill.progress.Store(&refillProgress{})
	return r
}

// Close stops the jobs and waits for them.
func (r *Repairer) Close() {
	r.cancel()
	r.jobs.Wait()
}

// ObserveClientLatency reports the latency of a client request to the throttle.
func (r *Repairer) ObserveClientLatency(d time.Duration) { r.throttle.Observe(d) }

// Stats returns the counters.
func (r *Repairer) Stats() Stats {
	rate, p99 := r.throttle.Rate()
	return Stats{
		Repaired: r.stats.repaired.Load(), RepairFailed: r.stats.repairFailed.Load(), Dropped: r.stats.dropped.Load(),
		Delivered: r.stats.delivered.Load(), DeliveryFailed: r.stats.deliveryFailed.Load(),
		Expired: r.stats.expired.Load(), Redirected: r.stats.redirected.Load(), DroppedKeyspace: r.stats.droppedKeyspace.Load(),
		Released: r.stats.released.Load(), Jobs: r.jobs.States(), Gaps: r.gapStats(),
		Exchanges: r.exchanges.get(), Settled: r.collector.stats.get(), Rate: rate, P99: p99,
	}
}

// apply sends a hint's object to a node. It is safe to register with Flights only now, after the hint
// was read, because garbage collection skips a partition for as long as it has hints.
func (r *Repairer) apply(node string, t wire.Target, o causal.Object, receipts ...causal.Receipt) error {
	flight := r.opts.Flights.Begin()
	defer r.opts.Flights.End(flight)
	return r.send(node, t, o, flight, receipts...)
}

// send sends an object to a node and returns once it is durable there. flight is the caller's
// registration with Options.Flights, which must last until send returns.
func (r *Repairer) send(node string, t wire.Target, o causal.Object, flight uint64, receipts ...causal.Receipt) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.opts.CallTimeout)
	defer cancel()
	object := causal.AppendObject(nil, o)
	_, err := r.opts.Transport.Call(ctx, node, &wire.Apply{Target: t, Object: object, Generation: flight, Receipts: receipts})
	if isDropped(err) {
		// The keyspace may be in the trash, where only the messages of anti-entropy reach it.
		entries := []wire.ListEntry{{Key: t.Key, Object: object}}
		_, err = r.opts.Transport.Call(ctx, node, &wire.ObjectsPut{KeyspaceID: t.KeyspaceID, Entries: entries, Generation: flight})
	}
	return err
}

// isDropped reports whether a replica refused a read or write because the keyspace was dropped.
// While the keyspace is in the trash, the replica still serves the messages of anti-entropy.
func isDropped(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return (ok && e.Code == problem.KeyspaceUnknown) || errors.Is(err, replica.ErrDropped)
}
