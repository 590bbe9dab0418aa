// Package repair is all that runs without a client: handing hints back to their primaries, bringing stale
// replicas up to date, comparing replicas by their hash trees, and forgetting what all have agreed on.
package repair

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"dynamo/node/causal"
	"dynamo/node/cluster"
	"dynamo/node/jobs"
	"dynamo/node/problem"
	"dynamo/node/replica"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Transport reaches other nodes.
type Transport interface {
	Call(ctx context.Context, node string, m wire.Message) (wire.Message, error)
}

// Members tells who is there and holds what, by the cluster's metadata.
type Members interface {
	Reachable(node string) bool
	// Placed reports whether a node is a member with partitions. A hint for another one would only be handed on.
	Placed(node string) bool
	// Primaries are the nodes that ought to hold a key.
	Primaries(keyspace string, id uint64, key []byte) []string
	// KeyspaceName finds the name of a keyspace by its id, and KeyspaceDropped tells one that is gone from one that this node has not
	// heard of.
	KeyspaceName(id uint64) (string, bool)
	KeyspaceDropped(id uint64) bool
}

// Hints is the part of the disk that handoff works on.
type Hints interface {
	ScanQueue(node string, after uint64, fn func(store.Hint) bool) error
	DeleteHints(all []store.HintContent) (int, error)
	HintStats() map[string]store.HintStat
}

// Options configure a Repairer. All fields are required.
type Options struct {
	// OnDamaged is called for each placeholder that Checker finds.
	OnDamaged func(store.Ref)
	Self      string
	// Process is random for each process.
	Process   [16]byte
	Transport Transport
	Hints     Hints
	// Flights counts the objects that are in hand here.
	Flights *replica.InflightTracker
	Members Members
	// Trees, Copies and Checker are this node's disk and replica as anti-entropy needs them.
	Trees   Trees
	Copies  Copies
	Checker Checker
	// Merger collapses siblings in the settle round.
	Merger Merger
	View   func() *cluster.View
	// Unclean says that this boot is not the continuation of a clean stop.
	Unclean bool
	// SettleAfter is how long a key must be quiet before what is settled about it is forgotten. Shorter than
	// a context token lives, and a token could bring back what was deleted.
	SettleAfter time.Duration
	// RaiseHorizon, if set, makes all members refuse the disks that are too old for a collection.
	RaiseHorizon func(context.Context) error
	// Throttle paces all that is not urgent.
	Throttle ThrottleOptions
	Now      func() time.Time
	// Age returns the time since an index entry was changed.
	Age func(changed time.Time) time.Duration
	// Draw returns a random number below n.
	Draw func(n uint64) uint64
	// Local joins an object into this node's own copy, durably.
	Local func(ctx context.Context, t wire.Target, o causal.Object) error
	// Keys lists this node's keys.
	Keys func(ctx context.Context, m *wire.Keys) (*wire.KeysReply, error)
	// Checkpoint stores the merged value of a key if its siblings need the version log.
	Checkpoint func(ctx context.Context, keyspace string, key []byte)
	// HintMaxAge is how long a hint is kept for a node that does not return.
	HintMaxAge time.Duration
	// HandoffEvery is the pause between two looks at the hints; too long a pause leaves a returned primary
	// behind for longer.
	HandoffEvery time.Duration
	// CallTimeout bounds one message.
	CallTimeout time.Duration
	// QueueLength bounds the replicas that wait for read repair; beyond it the next read or exchange finds
	// them again.
	QueueLength int
	Logger      *slog.Logger
}

// Repairer runs the background work of one node until Close.
type Repairer struct {
	o        Options
	ctx      context.Context
	cancel   context.CancelFunc
	jobs     jobs.Group
	queue    *repairQueue
	stats    counters
	throttle *Throttle
	doubt    doubt
	refill   refill
	sweeps   sweeps
	inForce  inForce
	hurry    chan struct{}
	// messages has an element for each message with objects that exchanges have in hand.
	messages  chan struct{}
	sizes     sizes
	exchanges exchangeStats
	settled   settleStats
	spent     sightings
	// rewriting admits one batch of a settle round at a time to spent and to the resolver, whose
	// instances clients need too.
	rewriting chan struct{}
}

type counters struct {
	repaired, repairFailed, dropped atomic.Uint64
	delivered, deliveryFailed       atomic.Uint64
	// hints that went another way
	expired, redirected, droppedKeyspace atomic.Uint64
	// copies that went to new owners
	released atomic.Uint64
}

// Stats are the counters of a Repairer since it started.
type Stats struct {
	// Repaired and RepairFailed count read repairs; Dropped those that found the queue full.
	Repaired, RepairFailed, Dropped uint64
	// Delivered and DeliveryFailed count hints.
	Delivered, DeliveryFailed uint64
	// Expired hints were too old and went to another primary; Redirected ones were for a node that is no
	// member any more; DroppedKeyspace ones were of a keyspace that is gone.
	Expired, Redirected, DroppedKeyspace uint64
	// Released copies were given up to the new owners of their partitions.
	Released uint64
	// Jobs says what each is doing, by its name.
	Jobs      map[string]jobs.State
	Exchanges ExchangeStats
	Settled   SettleStats
	// Rate is what background work may move now, in bytes per second; P99 is the latency of clients' requests
	// when it was set.
	Rate float64
	P99  time.Duration
}

// Start starts the jobs.
func Start(o Options) *Repairer {
	r := newRepairer(o)
	r.refill.startedEmpty = len(o.Trees.Trees()) == 0
	r.jobs.Start("read_repair", r.runReadRepair)
	r.jobs.Start("handoff", r.runHandoff)
	r.jobs.Start("check", r.runCheck)
	r.jobs.Start("anti_entropy", r.runAntiEntropy)
	r.jobs.Start("settle", r.runSettle)
	r.jobs.Start("checkpoint", r.runCheckpoints)
	return r
}

func newRepairer(o Options) *Repairer {
	r := &Repairer{o: o, throttle: NewThrottle(o.Throttle), queue: newRepairQueue(o.QueueLength, o.Now), hurry: make(chan struct{}, 1), messages: make(chan struct{}, messagesAtOnce), spent: make(sightings)}
	r.rewriting = make(chan struct{}, 1)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.doubt.since, r.doubt.met = o.Now(), make(map[string]bool)
	r.doubt.unsure.Store(o.Unclean)
	return r
}

// Close stops the jobs and waits for them.
func (r *Repairer) Close() {
	r.cancel()
	r.jobs.Wait()
}

// Foreground takes note of how long a client's request took; background work gives way to slow ones.
func (r *Repairer) Foreground(d time.Duration) { r.throttle.Observe(d) }

// Stats returns the counters.
func (r *Repairer) Stats() Stats {
	rate, p99 := r.throttle.Rate()
	return Stats{
		Repaired: r.stats.repaired.Load(), RepairFailed: r.stats.repairFailed.Load(), Dropped: r.stats.dropped.Load(),
		Delivered: r.stats.delivered.Load(), DeliveryFailed: r.stats.deliveryFailed.Load(),
		Expired: r.stats.expired.Load(), Redirected: r.stats.redirected.Load(), DroppedKeyspace: r.stats.droppedKeyspace.Load(),
		Released: r.stats.released.Load(), Jobs: r.jobs.States(),
		Exchanges: r.exchanges.get(), Settled: r.settled.get(), Rate: rate, P99: p99,
	}
}

// apply is send for a hint. Until it is deleted, the hint itself keeps settle rounds away.
func (r *Repairer) apply(node string, t wire.Target, o causal.Object) error {
	flight := r.o.Flights.Begin()
	defer r.o.Flights.End(flight)
	return r.send(node, t, o, flight)
}

// send sends an object to a node and returns once it is durable there. The caller holds the flight.
func (r *Repairer) send(node string, t wire.Target, o causal.Object, flight uint64) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.o.CallTimeout)
	defer cancel()
	object := causal.AppendObject(nil, o)
	_, err := r.o.Transport.Call(ctx, node, &wire.Apply{Target: t, Object: object, Generation: flight})
	if isDropped(err) {
		entries := []wire.ListEntry{{Key: t.Key, Object: object}}
		_, err = r.o.Transport.Call(ctx, node, &wire.ObjectsPut{KeyspaceID: t.KeyspaceID, Entries: entries, Generation: flight})
	}
	return err
}

// isDropped reports whether a replica refused a read or write because the keyspace was dropped.
// While the keyspace is in the trash, the replica still serves the messages of anti-entropy.
func isDropped(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.KeyspaceUnknown || errors.Is(err, replica.ErrDropped)
}
