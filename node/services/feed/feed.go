// Package feed implements watches and long polls.
//
// Every disk stamps its changes (package changelog). A node with watchers runs one hub per keyspace,
// which polls every member for changes of the watched keys (remotefilter.go), reads each of them once, and
// queues the result for the matching subscribers.
//
// A subscriber that starts behind the hub fetches the missing range itself,
// for each member separately, so a member that is down delays nothing else.
//
// The last event of a key is its final state, for three reasons:
//
//   - An event is a quorum read that includes the reporting replica. If it is stale, so is that
//     replica, which reports the key again when it is repaired.
//   - Reads of one key run in sequence, and go only to subscribers that existed at their start.
//   - A position advances only when the events of all earlier changes have been queued.
//
// A read after that event finds the state too. If n1 reports a write that n2 and n3 still lack, a read of these two
// would miss it. So the event is repeated for each replica that reports the write, until each read includes one that has it.
//
// A client's cursor holds one position per disk and is the only state that outlives a connection.
package feed

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
)

const (
	// These bound the load when many clients connect at once. maxCatchUpPolls is per member.
	maxCatchUpPolls = 8
	maxCatchUpReads = 64
	maxListings     = 8
	// retryInterval is the pause after a failed read or poll.
	retryInterval = 250 * time.Millisecond
)

// Reader reads keys from the cluster.
type Reader interface {
	ReadChangedSince(ctx context.Context, keyspace string, key []byte, reporter string, hash causal.Hash, earlier *coordinator.KeyState) (coordinator.KeyState, error)
	List(ctx context.Context, r listing.Request) (listing.Page, error)
	// CheckKeyspace returns the error that any request for the keyspace would get now, or nil.
	CheckKeyspace(keyspace string) error
}

// Members provides the cluster metadata and the failure detector.
type Members interface {
	View() *cluster.View
	Reachable(id string) bool
}

// Options are the dependencies of a Feed. All fields are required.
type Options struct {
	Self      string
	Reader    Reader
	Members   Members
	Transport peer.Transport
	Limits    config.Limits
	// SentBytes limits the cache of sent events. Too small: watchers get an event once for each replica.
	SentBytes int64
	// SourceBytes limits the values from which deltas are computed. Too small: events have whole values.
	SourceBytes int64
	// Horizon is horizon.Tracker.Horizon.
	Horizon func() time.Duration
	// Now is the time of the cluster, by which cursors expire.
	Now    func() time.Time
	Logger *slog.Logger
}

// Feed serves the watchers of one node. It is safe for concurrent use.
type Feed struct {
	opts Options
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	catchUpReads, listings *fair.Limiter
	// queuedBytes is the size of all queued events. A shared event counts once.
	queuedBytes atomic.Int64
	sources     sourceCache
	sent        sentCache
	lastHubID   atomic.Uint64
	filterCount atomic.Uint64
	// additions has the calls that add terms to the filters of members.
	additions concurrent.Group
	filters   storedFilters
	// heldPolls maps a pollSender to the *context.CancelFunc of the poll that this node holds for it.
	heldPolls sync.Map
	mu        struct {
		sync.Mutex
		hubs map[keyspaceConfig]*hub
	}
}

// New returns a Feed. The caller must close it.
func New(o Options) *Feed {
	f := &Feed{opts: o, catchUpReads: newSlots(maxCatchUpReads, o.Now), listings: newSlots(maxListings, o.Now)}
	f.ctx, f.stop = context.WithCancel(context.Background())
	f.sent.mu.events.MaxBytes = o.SentBytes
	f.sources.maxBytes = int(min(o.SourceBytes, maxSourceBytes))
	f.mu.hubs = make(map[keyspaceConfig]*hub)
	return f
}

// Close ends all streams and long polls.
func (f *Feed) Close() {
	f.mu.Lock()
	f.stop()
	f.mu.Unlock()
	f.wg.Wait()
	f.additions.Close()
	f.additions.Wait()
	f.filters.clear()
}

// keyspaceConfig has the properties of a keyspace whose change invalidates cursors.
type keyspaceConfig struct {
	name          string
	id            uint64
	n             int
	policy        config.Policy
	resolver      [32]byte
	resolverEpoch uint64
}

// currentConfig returns the zero value if the keyspace does not exist.
func (f *Feed) currentConfig(keyspace string) keyspaceConfig {
	v := f.opts.Members.View()
	ks, _ := v.Keyspace(keyspace)
	if ks.Name == "" {
		return keyspaceConfig{}
	}
	active, _ := v.Active(keyspace)
	// A release from quarantine changes what reads show, as a new resolver does. It goes into the upper half of the
	// epoch, so that the cursors of a keyspace without a release stay valid across an upgrade from 0.11.
	epoch := active.Epoch + v.Releases(keyspace)<<32
	return keyspaceConfig{ks.Name, ks.ID(), ks.N, ks.Conflict, active.SHA256, epoch}
}

// prepare checks that a keyspace can be watched.
func (f *Feed) prepare(ctx context.Context, keyspace string) (keyspaceConfig, error) {
	if err := f.opts.Reader.CheckKeyspace(keyspace); err != nil {
		return keyspaceConfig{}, err
	}
	c := f.currentConfig(keyspace)
	if c.name == "" {
		return c, &problem.Error{Code: problem.KeyspaceUnknown, Detail: "keyspace " + keyspace + " was dropped"}
	}
	return c, nil
}

// acquireHub returns the hub of a keyspace, and keeps it running until releaseHub.
func (f *Feed) acquireHub(c keyspaceConfig) (*hub, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.ctx.Err(); err != nil {
		return nil, err
	}
	h := f.mu.hubs[c]
	if h == nil {
		h = startHub(f, c)
		f.mu.hubs[c] = h
	}
	h.users++
	h.idle = 0
	return h, nil
}

func (f *Feed) releaseHub(h *hub) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h.users--
}

// retireHub removes h if it is outdated, has been unused for long or cannot read keys, and reports whether it did.
func (f *Feed) retireHub(h *hub) bool {
	// A node that refuses requests, as after leaving the cluster, would send its watchers only heartbeats.
	isServing := f.opts.Reader.CheckKeyspace(h.config.name) == nil

	f.mu.Lock()
	defer f.mu.Unlock()
	if h.users == 0 {
		h.idle += hubCheckInterval
	}
	if isServing && h.idle < hubIdleTimeout && f.currentConfig(h.config.name) == h.config {
		return false
	}
	delete(f.mu.hubs, h.config)
	if len(f.mu.hubs) == 0 {
		f.sent.clear()
	}
	return true
}

// newSlots returns a limit that the watchers share. max_watchers already bounds its waiters.
func newSlots(capacity int64, now func() time.Time) *fair.Limiter {
	return fair.NewLimiter(fair.Options{Capacity: capacity, MaxWaiting: math.MaxInt, Now: now})
}

// acquireSlot waits for one of slots. It fails only if ctx ends.
func acquireSlot(ctx context.Context, slots *fair.Limiter, keyspace string) (fair.Lease, error) {
	slot, err := slots.Acquire(ctx, fair.UserOf(ctx, keyspace), 1)
	if err != nil {
		return slot, ctx.Err()
	}
	return slot, nil
}

func wait(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
