package drill

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/config"
	"dynamo/node/peer"
	"dynamo/node/sim"
	"dynamo/node/sim/oracle"
)

// scenario is a long drill in which the clients of package oracle change one key on five nodes.
type scenario struct {
	name    string
	clients int
	mix     oracle.Mix
	// keyspace holds the options of the keyspace as JSON. The default is withAncestors.
	keyspace string
	limits   func(*config.Limits)
	// roaming clients reach both sides of a network partition.
	roaming bool
	// faults runs while the clients work. If it is nil, the cluster is healthy.
	faults func(*busyKey, context.Context) error
	// maxFailed and maxConflicts limit the unacknowledged changes and the reads that return
	// siblings, in percent.
	maxFailed, maxConflicts int
	// maxCalls, if set, limits the resolver calls per change.
	maxCalls float64
}

const (
	defaultChanges = 1000
	withAncestors  = `{"ancestors":true}`
	spareNode      = "n6"
	// The free space of a normal disk, and of one on which a node refuses writes.
	ampleBytes, scarceBytes = 500 << 20, 10 << 20
)

func (sc scenario) drill() Drill {
	return Drill{sc.name, oracle.ExactlyOnce, 6, sc.play, func(o *sim.Options) {
		o.Spare, o.Config.Keyspaces = []string{spareNode}, nil
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
		o.Config.Limits.ResolverTimeout = time.Minute
		if sc.limits != nil {
			sc.limits(&o.Config.Limits)
		}
	}}
}

// busyKey is a running scenario.
type busyKey struct {
	*stage
	workload *oracle.Workload
	rng      *rand.Rand
	changes  int
	// nodes is the key's preference list: three primaries, then two fallbacks.
	nodes []string
	// sides are the groups of nodes over which the clients are distributed.
	sides  atomic.Pointer[[][]string]
	faulty atomic.Bool
}

func (sc scenario) play(s *stage, ctx context.Context) error {
	s.c.Network.SetFaults(peer.Faults{MinDelay: 100 * time.Microsecond, MaxDelay: 3 * time.Millisecond})
	if err := oracle.Setup(ctx, s.c, s.ids, cmp.Or(sc.keyspace, withAncestors)); err != nil {
		return err
	}
	at, err := s.c.Node(s.ids[0]).Requests().Locate(oracle.Keyspace, []byte(oracle.Key))
	if err != nil {
		return err
	}
	b := &busyKey{
		stage: s, rng: rand.New(rand.NewPCG(s.opts.Seed, 0)), changes: cmp.Or(s.opts.Changes, defaultChanges),
		nodes: at.PreferenceList,
	}
	b.partition(b.nodes)
	b.workload = sc.newWorkload(b)
	if err := b.run(ctx, sc.faults); err != nil {
		return err
	}
	if err := s.converge(ctx); err != nil {
		return err
	}
	b.workload.Finish(ctx, s.ids, 5*time.Second)
	sc.checkCost(b)
	return nil
}

func (sc scenario) newWorkload(b *busyKey) *oracle.Workload {
	began, clients := b.opts.Now(), cmp.Or(b.opts.Clients, sc.clients)
	// With faults, the clients make about 50 changes a second, so that a run is long compared
	// with failure detection. Otherwise they are fast enough for their requests to overlap.
	think := 20 * time.Millisecond
	if sc.faults != nil {
		think = time.Duration(clients) * 25 * time.Millisecond
	}
	return oracle.New(oracle.Options{
		Mix: sc.mix, Seed: b.opts.Seed, Clients: clients, Think: think, LateBy: 30 * think,
		RetryFor: 8 * time.Second, ContextLifetime: b.limits.ContextLifetime, Transport: b.c,
		Hosts: func(client int) []string {
			sides := *b.sides.Load()
			if sc.roaming {
				return slices.Concat(sides...)
			}
			return sides[client%len(sides)]
		},
		Healthy:   func() bool { return !b.faulty.Load() },
		Elapsed:   func() time.Duration { return b.opts.Now().Sub(began) },
		Violation: func(promise, detail string) { b.violatef("%s: %s", promise, detail) },
		Trace:     func(line string) { b.opts.Logger.Debug("client request", "exchange", line) },
	})
}

// run runs the clients until they have made all changes. Faults start after a tenth of them.
func (b *busyKey) run(ctx context.Context, faults func(*busyKey, context.Context) error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	working, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { b.workload.Run(working) })
	if faults == nil {
		return b.advance(ctx, 100)
	}
	if err := b.advance(ctx, 10); err != nil {
		return err
	}
	b.faulty.Store(true)
	if err := faults(b, ctx); err != nil {
		return err
	}
	return b.advance(ctx, 10)
}

// advance waits until the clients have made another percentage of the scenario's changes.
func (b *busyKey) advance(ctx context.Context, percent int) error {
	target := b.workload.Stats().Changes() + b.changes*percent/100
	limit := time.Minute + time.Duration(b.changes*percent/100)*time.Second/4
	return b.until(ctx, limit, "the clients make progress", func() bool { return b.workload.Stats().Changes() >= target })
}

// partition splits the network and the clients. With one side, it heals the network.
func (b *busyKey) partition(sides ...[]string) {
	b.opts.Logger.Debug("network changed", "sides", sides)
	b.c.Heal()
	b.c.Cut(sides...)
	b.sides.Store(&sides)
}

// checkCost checks the scenario's limits on failed changes, reads with siblings and resolver calls.
// Without them, a store could pass the drill by refusing most writes or merging excessively.
func (sc scenario) checkCost(b *busyKey) {
	stats := b.workload.Stats()
	calls := float64(b.resolverCalls()) / float64(stats.Changes())
	if b.opts.Summary != nil {
		b.opts.Summary(fmt.Sprintf("%+v, %.2f resolver calls per change", stats, calls))
	}
	if failed := stats.Refused + stats.Unknown; 100*failed > sc.maxFailed*stats.Changes() {
		b.violatef("%d of %d changes failed, want at most %d%%", failed, stats.Changes(), sc.maxFailed)
	}
	if 100*stats.Conflicts > sc.maxConflicts*stats.Reads {
		b.violatef("%d of %d reads returned siblings, want at most %d%%", stats.Conflicts, stats.Reads, sc.maxConflicts)
	}
	if sc.maxCalls > 0 && calls > sc.maxCalls {
		b.violatef("%.2f resolver calls per change, want at most %.2f", calls, sc.maxCalls)
	}
}

// resolverCalls returns the sum of the nodes' resolver calls since each last started.
func (s *stage) resolverCalls() (calls uint64) {
	for _, id := range s.ids {
		status, err := s.c.Node(id).Resolvers().Status(oracle.Keyspace)
		if err != nil {
			s.violatef("resolver status of %s: %v", id, err)
		}
		calls += status.Calls
	}
	return calls
}
