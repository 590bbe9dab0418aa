package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/sim"
	"dynamo/node/sim/linear"
	"dynamo/node/wire"
)

// contests lists the scenarios in which the clients of package linear compete for keys.
func contests() []Drill {
	// A short timeout leaves many writes undecided, and keeps clients busy although messages are lost.
	const hasty = "?timeout=300ms"
	contestOf := func(name string, members int, query string, faults func(*contest, context.Context) error) Drill {
		play := func(s *stage, ctx context.Context) error { return s.playContest(ctx, query, faults) }
		return Drill{"conditions-" + name, linear.OneWinner, members + 1, play, func(o *sim.Options) {
			withLastAsSpare(o)
			o.Interceptable = true
			o.Config.Keyspaces, o.Config.Limits.ResolverTimeout = nil, time.Minute
		}}
	}
	return []Drill{
		contestOf("one-node-down", 3, "", (*contest).stopEach),
		contestOf("turmoil", 4, hasty, (*contest).turmoil),
		contestOf("lost-disks", 3, hasty, (*contest).loseDisks),
		contestOf("moves", 4, hasty, (*contest).move),
		contestOf("garbage-collection", 3, hasty, (*contest).collect),
	}
}

// contest is a running scenario of conditional writes.
type contest struct {
	*stage
	workload *linear.Workload
	rng      *rand.Rand
	hosts    atomic.Pointer[[]string]
	// stable is set while every request must be decided.
	stable atomic.Bool
}

// linearOptions returns the options that scenarios and scripts share.
func (s *stage) linearOptions() linear.Options {
	var mu sync.Mutex
	began := s.opts.Now()
	return linear.Options{
		Seed: s.opts.Seed, Transport: s.c,
		Elapsed: func() time.Duration { return s.opts.Now().Sub(began) },
		Violation: func(promise, key, detail string) {
			mu.Lock()
			defer mu.Unlock()
			s.violatef("%s: %s: %s", promise, key, detail)
		},
		Trace: func(line string) { s.opts.Logger.Debug(line) },
	}
}

func (s *stage) playContest(ctx context.Context, query string, faults func(*contest, context.Context) error) error {
	c := &contest{stage: s, rng: rand.New(rand.NewPCG(s.opts.Seed, 0))}
	c.useHosts(s.ids)
	o := s.linearOptions()
	o.Keyspaces, o.Clients, o.Think, o.RetryFor, o.Query = linear.Keyspaces(), 6, 200*time.Millisecond, settleAfter/3, query
	o.Hosts, o.Stable = func() []string { return *c.hosts.Load() }, c.stable.Load
	c.workload = linear.New(o)
	if err := c.workload.Setup(ctx); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	clients.Go(func() { c.workload.Run(working) })
	err := faults(c, ctx)
	stop()
	clients.Wait()
	if err != nil {
		return err
	}
	stats := c.workload.Stats()
	if s.opts.Summary != nil {
		s.opts.Summary(fmt.Sprintf("%+v", stats))
	}
	if stats.Acknowledged == 0 || stats.Rejected == 0 {
		s.violatef("the run tests nothing: %+v", stats)
	}
	c.setLoss(0)
	if err := s.converge(ctx); err != nil {
		return err
	}
	c.useHosts(s.ids)
	c.workload.Finish(ctx)
	return nil
}

func (c *contest) useHosts(ids []string) { c.hosts.Store(new(slices.Clone(ids))) }

// setLoss disturbs a share of the messages that decide, store or collect a write: they are lost, lose
// their reply, or are delayed. The network also repeats some messages of any kind, and delivers some
// after their senders have given up.
func (c *contest) setLoss(share float64) {
	c.c.Network.SetFaults(peer.Faults{
		MinDelay: 100 * time.Microsecond, MaxDelay: 10 * time.Millisecond,
		Duplicate: share / 4, Late: share / 10, LateBy: 100 * time.Millisecond << c.rng.IntN(4),
	})
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	disturbed := []wire.Kind{wire.KindPrepare, wire.KindAccept, wire.KindApply, wire.KindRelease, wire.KindSettleApply}
	c.c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		mu.Lock()
		draw, delay := rng.Float64(), time.Duration(rng.Int64N(int64(100*time.Millisecond)))
		mu.Unlock()
		switch {
		case draw >= share || !slices.Contains(disturbed, r.Message.Kind()):
			return r.Send()
		case draw < share/3:
			return nil, errLost()
		case draw < share*2/3:
			_, _ = r.Send()
			return nil, errLost()
		}
		jobs.Pause(ctx, delay)
		return r.Send()
	})
}

// runFor lets the clients work for a random time up to d.
func (c *contest) runFor(ctx context.Context, d time.Duration) error {
	return c.wait(ctx, time.Duration(c.rng.Int64N(int64(d))))
}

func (c *contest) anyMember() string { return c.ids[c.rng.IntN(len(c.ids))] }

// expectProgress requires that every request via the hosts is decided, once the nodes have detected
// the current fault.
func (c *contest) expectProgress(ctx context.Context, hosts []string) error {
	c.useHosts(hosts)
	if err := c.wait(ctx, detectionDelay); err != nil {
		return err
	}
	before := c.workload.Stats().Acknowledged
	c.stable.Store(true)
	err := c.wait(ctx, 3*time.Second)
	defer c.workload.Pause()() // The requests in progress must succeed too.
	c.stable.Store(false)
	if c.workload.Stats().Acknowledged == before {
		c.violatef("%s: none succeeded via %v", linear.Available, hosts)
	}
	return err
}

// stopEach crashes, isolates and pauses one node of three in turn.
func (c *contest) stopEach(ctx context.Context) error {
	if err := c.expectProgress(ctx, c.ids); err != nil {
		return err
	}
	for i, at := range c.rng.Perm(3) {
		id, others := c.ids[at], without(c.ids, c.ids[at])
		switch i {
		case 0:
			if err := c.c.Crash(ctx, id, 50); err != nil {
				return err
			}
		case 1:
			c.c.Cut([]string{id}, others)
		case 2:
			c.c.Pause(id)
		}
		err := c.expectProgress(ctx, others)
		c.c.Resume(id)
		resume := c.workload.Pause()
		err = errors.Join(err, c.converge(ctx))
		if resume(); err != nil {
			return err
		}
	}
	return nil
}

// disturb injects one random fault for a while: a partition, a cut link, a pause or a crash.
func (c *contest) disturb(ctx context.Context) error {
	id := c.anyMember()
	switch c.rng.IntN(4) {
	case 0:
		c.c.Cut([]string{id}, without(c.ids, id))
	case 1:
		c.c.CutLinks(sim.Link{From: id, To: without(c.ids, id)[0]})
	case 2:
		c.c.Pause(id)
	case 3:
		if err := c.c.Crash(ctx, id, c.rng.IntN(101)); err != nil {
			return err
		}
	}
	err := c.runFor(ctx, 2*time.Second)
	c.c.Heal()
	c.c.Resume(id)
	return errors.Join(err, c.boot(ctx, id), c.runFor(ctx, time.Second))
}

func (c *contest) turmoil(ctx context.Context) error {
	for range 16 {
		c.setLoss(0.4 * c.rng.Float64())
		if err := c.disturb(ctx); err != nil {
			return err
		}
	}
	return nil
}

// wipe gives a running node an empty disk, without waiting for the writes in progress.
func (s *stage) wipe(ctx context.Context, id string) error {
	if err := s.c.Crash(ctx, id, 0); err != nil {
		return err
	}
	s.c.Wipe(id)
	return s.c.Boot(ctx, id)
}

// awaitRecovery waits until the nodes serve all their data. Only then may another disk be lost.
func (s *stage) awaitRecovery(ctx context.Context, ids ...string) error {
	if err := s.boot(ctx, ids...); err != nil {
		return err
	}
	return s.until(ctx, convergeTimeout, fmt.Sprint(ids, " have recovered"), func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool { return s.c.Node(id).Recovering() })
	})
}

// loseDisks wipes one disk after another, or restores it from a recent snapshot.
func (c *contest) loseDisks(ctx context.Context) error {
	c.setLoss(0.2)
	for i := range 6 {
		id := c.anyMember()
		snapshot := c.c.Snapshot(id)
		err := errors.Join(c.wait(ctx, markDelay), c.runFor(ctx, 2*time.Second))
		if i%2 == 0 {
			err = errors.Join(err, c.wipe(ctx, id))
		} else {
			err = errors.Join(err, c.c.Crash(ctx, id, 0))
			c.c.Restore(id, snapshot)
		}
		if err := errors.Join(err, c.awaitRecovery(ctx, c.ids...)); err != nil {
			return err
		}
	}
	return nil
}

// move lets a node join and two others leave. A disk is wiped during each of the first two moves.
func (c *contest) move(ctx context.Context) error {
	c.setLoss(0.2)
	spare, admin := fmt.Sprint("n", len(c.ids)+1), c.ids[0]
	if err := c.c.Boot(ctx, spare); err != nil {
		return err
	}
	for i, leaving := range []string{"", c.ids[1], c.ids[2]} {
		err := c.runFor(ctx, 2*time.Second)
		var failure error
		accepted := c.until(ctx, time.Minute, "the change is accepted", func() bool {
			ctx, cancel := context.WithTimeout(ctx, c.limits.RequestTimeout)
			defer cancel()
			if m := c.c.Node(admin).Membership(); leaving == "" {
				_, failure = m.Join(ctx, c.c.Member(spare), "", false)
			} else {
				_, failure = m.Leave(ctx, leaving, false)
			}
			return failure == nil
		})
		if err := errors.Join(err, accepted, failure, c.runFor(ctx, 500*time.Millisecond)); err != nil {
			return err
		}
		if leaving == "" {
			c.ids = append(c.ids, spare)
		}
		c.exclude(leaving)
		if i < 2 {
			err = c.wipe(ctx, c.ids[1+c.rng.IntN(len(c.ids)-1)])
		} else {
			err = c.disturb(ctx)
		}
		err = errors.Join(err, c.wait(ctx, 2*detectionDelay))
		resume := c.workload.Pause() // Removing the node takes much longer than the transfer.
		err = errors.Join(err, c.awaitMembers(ctx), c.awaitRecovery(ctx, c.ids...))
		c.useHosts(c.ids)
		if resume(); err != nil {
			return err
		}
	}
	return nil
}

// collect lets the clients return to their keys just when the tombstones and expired leases among them
// are collected.
func (c *contest) collect(ctx context.Context) error {
	keys := func() uint64 { return c.c.Node(c.ids[0]).Keys() }
	c.setLoss(0.2)
	for range 3 {
		if err := c.wait(ctx, 5*time.Second); err != nil {
			return err
		}
		resume := c.workload.Pause()
		err := c.wait(ctx, settleAfter/2)
		before := keys()
		err = errors.Join(err, c.until(ctx, convergeTimeout, "a tombstone is collected", func() bool { return keys() < before }))
		if resume(); err != nil {
			return err
		}
	}
	return c.wait(ctx, 5*time.Second)
}
