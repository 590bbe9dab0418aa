package assembly

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/node/api"
	"dynamo/node/api/grants"
	"dynamo/node/assembly/budget"
	"dynamo/node/assembly/reconcile"
	"dynamo/node/assembly/reload"
	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/base/pause"
	"dynamo/node/cluster"
	"dynamo/node/cluster/admission"
	"dynamo/node/cluster/diskwatch"
	"dynamo/node/cluster/dnscheck"
	"dynamo/node/cluster/formatgate"
	"dynamo/node/cluster/peer"
	"dynamo/node/cluster/reporting"
	"dynamo/node/cluster/slownode"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/clock"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/horizon"
	"dynamo/node/replication/membership"
	"dynamo/node/replication/quota"
	"dynamo/node/replication/repair"
	"dynamo/node/replication/replica"
	"dynamo/node/services/backupserver"
	"dynamo/node/services/feed"
	"dynamo/node/services/resolvers"
	"dynamo/node/services/status"
	"dynamo/node/services/undo"
	"dynamo/node/services/usage"
	"dynamo/node/storage/store"
)

// Node is a running node. The caller must close it.
type Node struct {
	opts Options
	self config.Node
	log  *slog.Logger
	// repeats is the handler of log.
	repeats *logrepeat.Handler
	// nonce distinguishes this process from a clone that started from the same disk.
	nonce [16]byte

	store              *store.Store
	disk               *diskwatch.Monitor
	slow               *slownode.Monitor
	opened             time.Time
	merger             *conflict.Merger
	state              *cluster.State
	format             formatgate.Gate
	gossip             cluster.Gossip
	clock              *clock.Clock
	inflight           *replica.InflightTracker
	replica            *replica.Replica
	voter              *replica.Voter
	coordinator        *coordinator.Coordinator
	requests           *Requests
	feed               *feed.Feed
	laws               *resolvers.Laws
	resolvers          *resolvers.Resolvers
	repairer           *repair.Repairer
	corruptionRepairer *repair.CorruptionRepairer
	wipeChecker        *repair.WipeChecker
	mover              *membership.Mover
	backup             *backupserver.Service
	undo               *undo.Service
	admission          *admission.Controller
	counter            *reporting.Counter
	quotas             *quota.Checker
	usage              *usage.Tracker
	horizon            *horizon.Tracker
	api                *api.Server
	grants             *grants.Verifier
	reloader           *reload.Reloader
	status             *status.Reporter
	reconciler         *reconcile.Reconciler
	tls                *reload.CertificateWatcher
	contextKey         causal.TokenKey

	// memory has the shares of the node's memory, and heap enforces that of the Go heap.
	memory budget.Memory
	heap   *budget.Heap

	// transport wraps network. Components send their messages through transport.
	transport *observedTransport
	network   Transport
	// handlers answers the requests of members, once serving is set.
	handlers peer.Mux
	pauses   *pause.Detector

	// unpurged is set by onUnpurge, which may run before the repairer exists.
	unpurged atomic.Bool
	// unreachableReason explains why other machines cannot reach this node. It is normally empty.
	unreachableReason string
	// serving is set once all components are open. Until then, peers get not_ready.
	serving atomic.Bool
	// loadingResolvers is set while readiness waits for the active resolvers.
	loadingResolvers atomic.Bool
	// connected is set once state and transport exist. Gossip and metadata callbacks may run
	// earlier.
	connected atomic.Bool
	// clocksRead is closed after the first reading of the other members' clocks.
	clocksRead chan struct{}
	ready      chan struct{}
	// readyAt is set before ready is closed.
	readyAt time.Time
	// failed is set by the first fatal error. The process may take a moment to exit.
	failed atomic.Bool

	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
	jobs jobs.Group
	// changed wakes the reconciler.
	changed concurrent.Signal
	// formatChanged wakes the format gate. Metadata can change before the gate exists.
	formatChanged concurrent.Signal
	// closers undo Open in reverse order.
	closers []func(context.Context) error
}

// Open starts a node. It returns once the node serves HTTP; use [Node.Ready] to wait until it can
// coordinate requests.
func Open(ctx context.Context, o Options) (*Node, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	self, _ := o.Cluster.Node(o.ID)
	if err := o.Cluster.CheckExposure(self); err != nil {
		return nil, err
	}
	if o.Cluster, err = o.Cluster.ReadSecrets(); err != nil {
		return nil, err
	}
	repeats := logrepeat.NewHandler(o.Logger.Handler())
	n := &Node{
		opts: o, self: self, log: slog.New(repeats).With("node", o.ID), repeats: repeats,
		clock: clock.New(o.Now), clocksRead: make(chan struct{}), ready: make(chan struct{}), changed: concurrent.NewSignal(),
		formatChanged: concurrent.NewSignal(),
	}
	n.log.Info("starting", "release", o.Release)
	n.memory = budget.Divide(budget.Process{LimitBytes: o.MemoryLimitBytes, AvailableBytes: o.MemoryBytes, HeapBytes: o.HeapBytes}, o.Cluster.Limits)
	n.contextKey = causal.NewTokenKey(o.Cluster.Name, o.Cluster.Secret, o.Cluster.OtherSecrets...)
	n.ctx, n.stop = context.WithCancel(context.Background())
	if _, err := io.ReadFull(o.Rand, n.nonce[:]); err != nil {
		return nil, fmt.Errorf("node: random source: %w", err)
	}
	dns := dnscheck.Checker{Self: self, Nodes: o.Cluster.Nodes, Lookup: o.Lookup, Logger: n.log}
	if n.unreachableReason, err = dns.Wait(ctx); err != nil {
		return nil, errors.Join(err, n.Close(ctx))
	}
	// The order matters: each step uses the components of earlier steps.
	for _, step := range []func() error{
		n.openTLS, n.openGrants, n.openStore, n.resumeClocks, n.openMerger,
		n.openCluster, n.openFormat, n.openAdmission, n.openPeers, n.openSlowNode,
		n.openHorizon, n.openUsage, n.openLaws, n.openReplica, n.openCorruptionRepairer, n.openRepairer, n.openCoordinator,
		n.openMembership, n.openResolvers, n.openBackup, n.openUndo, n.openFeed,
		n.openWipeChecker, n.openReloader, n.openStatus, n.openReconciler, n.registerHandlers, n.openHTTP,
	} {
		if err := step(); err != nil {
			return nil, errors.Join(err, n.Close(ctx))
		}
	}
	n.serving.Store(true)
	if n.unpurged.Load() {
		n.repairer.RecoverVotes()
	}
	n.jobs.Start("admission", n.runAdmission)
	n.jobs.Start("membership", func(*jobs.Job) { n.becomeReady() })
	n.jobs.Start("metadata", func(j *jobs.Job) { n.reconciler.Run(n.ctx, j) })
	if n.opts.Cluster.HasSecret() || len(n.opts.Cluster.Tokens) > 0 { // a reload may move them into files
		n.jobs.Start("secrets", func(*jobs.Job) { n.reloader.Watch(n.ctx) })
	}
	if n.memory.HeapBytes > 0 {
		n.jobs.Start("heap", func(*jobs.Job) { n.heap.Run(n.ctx) })
	}
	n.wg.Go(func() { n.disk.RunProbes(n.ctx) })
	n.wg.Go(func() { n.disk.RunSurveys(n.ctx, n.state.View, n.transport) })
	n.wg.Go(func() { n.slow.Run(n.ctx) })
	n.jobs.Start("ages", n.saveClocks)
	n.jobs.Start("history", func(j *jobs.Job) { n.store.TrimHistory(n.ctx, j.Work) })
	n.jobs.Start("census", func(j *jobs.Job) { n.counter.Run(n.ctx, j.Work, n.log) })
	n.jobs.Start("purge", func(j *jobs.Job) { store.ErasePurged(n.ctx, n.store, j.Work) })
	n.jobs.Start("expiry", func(j *jobs.Job) { n.store.SweepExpired(n.ctx, n.clock.ReclaimMs, n.expiryGrace, j.Work) })
	n.jobs.Start("proposals", func(j *jobs.Job) { n.coordinator.CompleteRounds(n.ctx, j) })
	n.jobs.Start("modules", func(j *jobs.Job) { n.resolvers.FetchKept(n.ctx, j) })
	n.jobs.Start("laws", func(j *jobs.Job) { n.resolvers.Watch(n.ctx, n.laws, j) })
	return n, nil
}

// Ready is closed once the node has joined its ring and can coordinate.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Close stops the node gracefully. It closes the components in reverse order, from the HTTP server
// to the store. It must be called only once.
func (n *Node) Close(ctx context.Context) error {
	n.stop()
	n.jobs.Wait()
	n.wg.Wait()
	var errs []error
	for _, closer := range slices.Backward(n.closers) {
		errs = append(errs, closer(ctx))
	}
	n.closers = nil
	n.repeats.Close()
	return errors.Join(errs...)
}

func (n *Node) onClose(f func(context.Context) error) { n.closers = append(n.closers, f) }

// reportFatal passes the first fatal error to Options.Fatal.
func (n *Node) reportFatal(err error) {
	if !n.failed.Swap(true) {
		n.opts.Fatal(err)
	}
}

// randN returns a random number in [0, below).
func (n *Node) randN(below uint64) uint64 {
	var b [8]byte
	if _, err := io.ReadFull(n.opts.Rand, b[:]); err != nil {
		n.log.Error("random source failed", "err", err)
	}
	return binary.LittleEndian.Uint64(b[:]) % max(below, 1)
}
