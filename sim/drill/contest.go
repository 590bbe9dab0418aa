package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/sim"
	"dynamo/sim/linear"
)

// contests lists the scenarios in which the clients of package linear compete for keys.
func contests() []Drill {
	// A short timeout leaves many writes undecided, and keeps clients busy although messages are lost.
	const hasty = "?timeout=300ms"
	contestOf := func(name string, members int, query string, faults func(*contest)) Drill {
		play := func(s *stage) { s.playContest(query, faults) }
		return Drill{"conditions-" + name, linear.OneWinner, members + 1, play, func(o *sim.Options) {
			withLastAsSpare(o)
			o.Interceptable = true
			o.Config.Keyspaces, o.Config.Limits.ResolverTimeout = nil, time.Minute
		}}
	}
	return []Drill{
		contestOf("one-node-down", 3, "", (*contest).stopEach),
		contestOf("slow-node", 3, "", (*contest).slowEach),
		contestOf("turmoil", 4, hasty, (*contest).turmoil),
		withLongRounds(contestOf("turmoil-long", 4, hasty, (*contest).turmoil)),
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
	began := s.opts.Now()
	return linear.Options{
		Seed: s.opts.Seed, Transport: s.Cluster,
		Elapsed:   func() time.Duration { return s.opts.Now().Sub(began) },
		Violation: func(promise, key, detail string) { s.Errorf("%s: %s: %s", promise, key, detail) },
		Trace:     func(line string) { s.opts.Logger.Debug(line) },
	}
}

func (s *stage) playContest(query string, faults func(*contest)) {
	c := &contest{stage: s, rng: rand.New(rand.NewPCG(s.opts.Seed, 0))}
	c.useHosts(s.IDs)
	o := s.linearOptions()
	o.Keyspaces, o.Clients, o.Think, o.RetryFor, o.Query = linear.Keyspaces(), 6, 200*time.Millisecond, settleAfter/3, query
	o.Hosts, o.Stable = func() []string { return *c.hosts.Load() }, c.stable.Load
	c.workload = linear.New(o)
	s.Must(c.workload.Setup(s.Ctx))
	c.run(faults)
	stats := c.workload.Stats()
	if s.opts.Summary != nil {
		s.opts.Summary(fmt.Sprintf("%+v", stats))
	}
	if stats.Acknowledged == 0 || stats.Rejected == 0 {
		s.Errorf("the run tests nothing: %+v", stats)
	}
	c.setLoss(0)
	s.Converge()
	c.useHosts(s.IDs)
	c.workload.Finish(s.Ctx)
}

// run runs the clients for as long as the faults last.
func (c *contest) run(faults func(*contest)) {
	var clients sync.WaitGroup
	defer clients.Wait()
	working, stop := context.WithCancel(c.Ctx)
	defer stop()
	clients.Go(func() { c.workload.Run(working) })
	faults(c)
}

func (c *contest) useHosts(ids []string) { c.hosts.Store(new(slices.Clone(ids))) }

// setLoss disturbs a share of the messages that decide, store or collect a write: they are lost, lose
// their reply, or are delayed. The network also repeats some messages of any kind, and delivers some
// after their senders have given up.
func (c *contest) setLoss(share float64) {
	c.Network.SetFaults(peer.Faults{
		MinDelay: 100 * time.Microsecond, MaxDelay: 10 * time.Millisecond,
		Duplicate: share / 4, Late: share / 10, LateBy: 100 * time.Millisecond << c.rng.IntN(4),
	})
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	disturbed := []wire.Kind{
		wire.KindPrepare, wire.KindAccept, wire.KindPropose, wire.KindApply, wire.KindRelease, wire.KindReleaseMany, wire.KindSettleApply,
	}
	c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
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
func (c *contest) runFor(d time.Duration) {
	c.Wait(time.Duration(c.rng.Int64N(int64(d))))
}

func (c *contest) anyMember() string { return c.IDs[c.rng.IntN(len(c.IDs))] }

// expectProgress requires that every request via the hosts is decided, once the nodes have detected
// the current fault.
func (c *contest) expectProgress(hosts []string) {
	c.useHosts(hosts)
	c.Wait(detectionDelay)
	before := c.workload.Stats().Acknowledged
	c.stable.Store(true)
	c.Wait(3 * time.Second)
	defer c.workload.Pause()() // The requests in progress must succeed too.
	c.stable.Store(false)
	if c.workload.Stats().Acknowledged == before {
		c.Errorf("%s: none succeeded via %v", linear.Available, hosts)
	}
}

// stopEach crashes, isolates and pauses one node of three in turn.
func (c *contest) stopEach() {
	c.expectProgress(c.IDs)
	for i, at := range c.rng.Perm(3) {
		id, others := c.IDs[at], without(c.IDs, c.IDs[at])
		switch i {
		case 0:
			c.Crash(id, 50)
		case 1:
			c.Cut([]string{id}, others)
		case 2:
			c.Pause(id)
		}
		c.expectProgress(others)
		c.Resume(id)
		whilePaused(c.workload, c.Converge)
	}
}

// slowEach makes one node after the other slow.
func (c *contest) slowEach() {
	for _, id := range c.IDs {
		c.Slow(slowNode(), id)
		c.Wait(8 * time.Second)
		c.ClearSlow()
		c.Wait(2 * time.Second)
	}
}

// disturb injects one random fault for a while: a partition, a cut link, a pause or a crash.
func (c *contest) disturb() {
	id := c.anyMember()
	switch c.rng.IntN(4) {
	case 0:
		c.Cut([]string{id}, without(c.IDs, id))
	case 1:
		c.CutLinks(sim.Link{From: id, To: without(c.IDs, id)[0]})
	case 2:
		c.Pause(id)
	case 3:
		c.Crash(id, c.rng.IntN(101))
	}
	c.runFor(2 * time.Second)
	c.Heal()
	c.Resume(id)
	c.Start(id)
	c.runFor(time.Second)
}

func (c *contest) turmoil() {
	for range 16 {
		c.setLoss(0.4 * c.rng.Float64())
		c.disturb()
	}
}

// wipe gives a running node an empty disk, without waiting for the writes in progress.
func (s *stage) wipe(id string) {
	s.Crash(id, 0)
	s.Wipe(id)
	s.Boot(id)
}

// awaitRecovery waits until the nodes serve all their data. Only then may another disk be lost.
func (s *stage) awaitRecovery(ids ...string) {
	s.Start(ids...)
	s.Until(sim.ConvergeTimeout, fmt.Sprint(ids, " have recovered"), func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool { return s.Node(id).Recovering() })
	})
}

// loseDisks wipes one disk after another, or restores it from a recent snapshot.
func (c *contest) loseDisks() {
	c.setLoss(0.2)
	for i := range 6 {
		id := c.anyMember()
		snapshot := c.Snapshot(id)
		c.runFor(2 * time.Second)
		if i%2 == 0 {
			c.wipe(id)
		} else {
			c.Crash(id, 0)
			c.Restore(id, snapshot)
		}
		c.awaitRecovery(c.IDs...)
	}
}

// move lets a node join and two others leave. A disk is wiped during each of the first two moves.
func (c *contest) move() {
	c.setLoss(0.2)
	spare, admin := fmt.Sprint("n", len(c.IDs)+1), c.IDs[0]
	c.Boot(spare)
	for i, leaving := range []string{"", c.IDs[1], c.IDs[2]} {
		c.runFor(2 * time.Second)
		c.changeMembers(admin, spare, leaving)
		c.runFor(500 * time.Millisecond)
		if leaving == "" {
			c.IDs = append(c.IDs, spare)
		}
		c.exclude(leaving)
		if i < 2 {
			c.wipe(c.IDs[1+c.rng.IntN(len(c.IDs)-1)])
		} else {
			c.disturb()
		}
		c.Wait(2 * detectionDelay)
		whilePaused(c.workload, func() { // Removing the node takes much longer than the transfer.
			c.awaitMembers()
			c.awaitRecovery(c.IDs...)
			c.useHosts(c.IDs)
		})
	}
}

// changeMembers makes a node leave, or the spare join if leaving is empty. It repeats the command
// until it is accepted.
func (c *contest) changeMembers(via, spare, leaving string) {
	var err error
	defer func() { c.Must(err) }() // adds the last refusal to a timeout
	c.Until(time.Minute, "the change is accepted", func() bool {
		ctx, cancel := context.WithTimeout(c.Ctx, c.limits.RequestTimeout)
		defer cancel()
		m := c.Node(via).Membership()
		if leaving == "" {
			_, err = m.Join(ctx, c.Member(spare), "", false)
		} else {
			_, err = m.Leave(ctx, leaving, false)
		}
		return err == nil
	})
}

// collect lets the clients return to their keys just when the tombstones and expired leases among them
// are collected.
func (c *contest) collect() {
	keys := func() uint64 { return c.Node(c.IDs[0]).Keys() }
	c.setLoss(0.2)
	for range 3 {
		c.Wait(5 * time.Second)
		whilePaused(c.workload, func() {
			c.Wait(settleAfter / 2)
			before := keys()
			c.Until(sim.ConvergeTimeout, "a tombstone is collected", func() bool { return keys() < before })
		})
	}
	c.Wait(5 * time.Second)
}
