package storm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/plan"
)

// healthyNetwork returns the message delays of a network without faults.
func healthyNetwork() peer.Faults {
	return peer.Faults{MinDelay: 50 * time.Microsecond, MaxDelay: time.Millisecond}
}

// networkFaults returns the state of the links that a fault affects.
func networkFaults(f plan.Fault) peer.Faults {
	links, delay := healthyNetwork(), time.Duration(f.Percent)*time.Millisecond
	switch {
	case f.Kind == plan.LossyNetwork:
		links.MaxDelay, links.Loss, links.Duplicate = delay, 0.05, 0.05
	case f.Kind == plan.Slow:
		links.MinDelay, links.MaxDelay = delay, 2*delay
	case f.Kind == plan.Reorder:
		links.Late, links.LateBy = 1/3., 10*delay
	}
	return links
}

// faultEvent is a scheduled action of a fault, such as its beginning or end.
type faultEvent struct {
	at    time.Duration
	act   func(ctx context.Context, fault int) error
	fault int
}

// nemesis is the state of fault injection. It is owned by the goroutine of Run.
type nemesis struct {
	// active holds the plan indexes of the faults in progress.
	active map[int]bool
	// counted holds the functions that end faults for package variable, by plan index.
	counted map[int]func()
	// backups holds disk snapshots by the index of the fault that restores them.
	backups map[int]backup
	// damaged are nodes whose database may be unusable.
	damaged map[string]bool
	// cutOff are the nodes that the latest PrimaryCut, Absence or LongCut has separated from the others.
	cutOff []string
	// absent is the node that an Absence keeps down, or "".
	absent string
}

// initNemesis must be called before the nodes boot.
func (r *run) initNemesis() {
	r.nemesis = nemesis{active: map[int]bool{}, counted: map[int]func(){}, backups: map[int]backup{}, damaged: map[string]bool{}}
	if r.plan.Has(plan.DiskFull, plan.NoSpace) {
		for _, n := range r.cluster.Nodes {
			r.c.SetFree(n.ID, ampleBytes)
		}
	}
}

// injectFaults executes the plan for its length. Faults that are active at the end stay active.
func (r *run) injectFaults(ctx context.Context) error {
	var events []faultEvent
	for i, f := range r.plan.Faults {
		if f.Kind == plan.OldDisk {
			events = append(events, faultEvent{f.At / 2, r.copyDisk, i})
		}
		if f.Kind == plan.LateBoot {
			events = append(events, faultEvent{f.At, r.endFault, i})
			continue
		}
		events = append(events, faultEvent{f.At, r.beginFault, i}, faultEvent{f.At + f.For, r.endFault, i})
	}
	slices.SortStableFunc(events, func(a, b faultEvent) int { return cmp.Compare(a.at, b.at) })
	for _, m := range events {
		if m.at >= r.plan.Length {
			break
		}
		if err := r.sleepUntilPlanTime(ctx, m.at); err != nil {
			return err
		}
		if err := m.act(ctx, m.fault); err != nil {
			return fmt.Errorf("%v: %w", r.plan.Faults[m.fault], err)
		}
		r.endCountedFaults()
	}
	return r.sleepUntilPlanTime(ctx, r.plan.Length)
}

// sleepUntil waits until the given time of the run. Meanwhile it restarts nodes that have a fatal
// error.
func (r *run) sleepUntil(ctx context.Context, at time.Duration) error {
	for r.elapsed() < at {
		select {
		case <-time.After(at - r.elapsed()):
		case id := <-r.fatal:
			if err := r.restartFailed(ctx, id); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// sleep is like sleepUntil for a duration.
func (r *run) sleep(ctx context.Context, d time.Duration) error {
	return r.sleepUntil(ctx, r.elapsed()+d)
}

// beginFault injects fault i of the plan.
func (r *run) beginFault(ctx context.Context, i int) error {
	r.faulty.Store(true)
	f := r.plan.Faults[i]
	if slices.Contains(plan.AgedKinds(), f.Kind) {
		return r.runAgedStep(ctx, i)
	}
	r.noteFault(f)
	switch f.Kind {
	case plan.Wipe, plan.FlipTables, plan.FlipLogs, plan.OldDisk:
		return r.loseReplica(ctx, f, i)
	case plan.Join, plan.Leave, plan.Replace, plan.Remove:
		if destroysNode(f) {
			return r.loseReplica(ctx, f, i)
		}
		return r.beginMemberChange(ctx, i)
	}
	r.logf("begin %s", f)
	r.countFault(i)
	r.nemesis.active[i] = true
	r.applyFaults()
	switch f.Kind {
	case plan.Kill, plan.ZoneKill, plan.Blackout:
		return r.crash(ctx, f.Percent, f.Nodes...)
	case plan.Restart, plan.LongOutage:
		return r.stop(ctx, f.Nodes)
	case plan.Clock:
		if err := r.stop(ctx, f.Nodes); err != nil {
			return err
		}
		return r.boot(ctx)
	case plan.Bounce:
		return r.bounce(ctx, f)
	case plan.BootKill:
		return r.crashDuringBoot(ctx, f)
	case plan.Upgrade, plan.Failing, plan.Unlawful:
		r.startResolverChange(i)
	case plan.Resize:
		r.resize(ctx, 2+f.Percent%2)
	case plan.Reweigh:
		r.setWeight(ctx, f.Nodes[0], 1+f.Percent%4)
	}
	return nil
}

// endFault ends fault i if it is active.
func (r *run) endFault(ctx context.Context, i int) error {
	if !r.nemesis.active[i] {
		return nil
	}
	delete(r.nemesis.active, i)
	f := r.plan.Faults[i]
	r.logf("end %s", f)
	r.applyFaults()
	if f.Kind == plan.Failing || f.Kind == plan.Unlawful {
		r.startResolverFix(i)
	}
	if f.Kind == plan.Clock {
		if err := r.stop(ctx, f.Nodes); err != nil {
			return err
		}
	}
	return r.boot(ctx)
}

// stop shuts nodes down gracefully.
func (r *run) stop(ctx context.Context, ids []string) error {
	for _, id := range ids {
		if r.c.Node(id) != nil {
			r.noteStop(id)
		}
		if err := r.c.Stop(ctx, id); errors.Is(err, store.ErrFailed) {
			r.logf("failed to shut down %s gracefully: %v", id, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// hasFault reports whether an active fault of one of the kinds affects a node.
func (r *run) hasFault(id string, kinds ...plan.Kind) bool {
	for i := range r.nemesis.active {
		if f := r.plan.Faults[i]; slices.Contains(kinds, f.Kind) && slices.Contains(f.Nodes, id) {
			return true
		}
	}
	return false
}

// applyFaults configures the network, clocks and disks for the active faults.
func (r *run) applyFaults() {
	r.noteActiveFaults()
	r.applyPartitions()
	now := healthyNetwork()
	r.c.ClearSlow()
	for i, f := range r.plan.Faults {
		switch {
		case !r.nemesis.active[i]:
		case f.Kind == plan.LossyNetwork:
			now = networkFaults(f)
		case f.Kind == plan.Slow, f.Kind == plan.Reorder:
			r.c.Slow(networkFaults(f), f.Nodes...)
		}
	}
	r.c.Network.SetFaults(now)
	for _, id := range r.existingNodes() {
		if r.c.Node(id) != nil && r.hasFault(id, plan.Pause) { // a stopped node could not boot while paused
			r.c.Pause(id)
		} else {
			r.c.Resume(id)
		}
		r.applyDisk(id)
		r.applyClock(id)
	}
}

func (r *run) applyClock(id string) {
	var offset time.Duration
	var drift float64
	for i, f := range r.plan.Faults {
		if r.nemesis.active[i] && (f.Kind == plan.Clock || f.Kind == plan.ClockJump) && slices.Contains(f.Nodes, id) {
			offset, drift = f.Offset, float64(f.Percent)/100
		}
	}
	r.c.SetClock(id, offset, drift)
}

// applyPartitions replaces the network partitions with those of the active faults.
func (r *run) applyPartitions() {
	var cut []sim.Link
	for i, f := range r.plan.Faults {
		followsOldKeys := slices.Contains([]plan.Kind{plan.PrimaryCut, plan.Absence, plan.LongCut}, f.Kind)
		isPartition := followsOldKeys || slices.Contains([]plan.Kind{plan.Cut, plan.ZoneCut, plan.OneWay}, f.Kind)
		if !r.nemesis.active[i] || !isPartition {
			continue
		}
		if followsOldKeys {
			f.Nodes = r.nemesis.cutOff
		}
		for _, a := range f.Nodes {
			for _, b := range r.existingNodes() {
				if slices.Contains(f.Nodes, b) {
					continue
				}
				cut = append(cut, sim.Link{From: a, To: b})
				if f.Kind != plan.OneWay {
					cut = append(cut, sim.Link{From: b, To: a})
				}
			}
		}
	}
	r.c.Heal()
	r.c.CutLinks(cut...)
	r.noteBrokenLinks(cut)
}

// convergeTimeout is how long replicas may take to converge after all faults have ended.
const convergeTimeout = 3 * time.Minute

// converge ends all faults and waits until the replicas are equal and no hints remain.
func (r *run) converge(ctx context.Context) error {
	if err := r.endFaults(ctx); err != nil {
		return err
	}
	began, reason := r.elapsed(), ""
	for r.elapsed()-began < convergeTimeout {
		if err := r.sleepUntil(ctx, r.elapsed()+100*time.Millisecond); err != nil {
			return err
		}
		r.submitChanges(ctx)
		if reason = r.divergence(); reason == "" {
			r.logf("converged after %v", r.elapsed()-began)
			r.noteConverged()
			return r.stopFormerMembers(ctx)
		}
	}
	r.violation("replicas become equal", "", "not converged after %v without faults: %s", convergeTimeout, reason)
	return nil
}

// endFaults ends all active faults, and starts the nodes that are down.
func (r *run) endFaults(ctx context.Context) error {
	clear(r.nemesis.active)
	r.applyFaults()
	return r.boot(ctx)
}

// divergence returns a reason why the cluster has not converged, or "".
func (r *run) divergence() string {
	type tree struct {
		partition uint32
		keyspace  string
	}
	first, keyspaces := make(map[tree]string), ""
	for _, id := range r.memberIDs() {
		n := r.c.Node(id)
		if n == nil {
			return id + " is down"
		}
		select {
		case <-n.Ready():
		default:
			return id + " is not ready"
		}
		if n.Recovering() {
			return id + " is still recovering"
		}
		known := fmt.Sprint(n.Keyspaces().Keyspaces())
		if keyspaces == "" {
			keyspaces = known
		} else if known != keyspaces {
			return fmt.Sprintf("%s knows the keyspaces %s, another %s", id, known, keyspaces)
		}
		if hints := n.Hints(); hints > 0 {
			return fmt.Sprintf("%s holds %d hints", id, hints)
		}
		for _, p := range n.Partitions() {
			at, sum := tree{p.Partition, p.Keyspace}, fmt.Sprint(p.Sum, p.Count)
			if was, ok := first[at]; (ok && was != sum) || !p.Sound {
				return fmt.Sprintf("%v: %s holds %s, another %s, sound %t", at, id, sum, was, p.Sound)
			}
			first[at] = sum
		}
		if n.Cluster().Info().Moving || (r.plan.Has(plan.Reweigh) && len(n.Membership().Transfers().Waiting) > 0) {
			return fmt.Sprintf("%s: transfers are in progress: %+v", id, n.Membership().Transfers())
		}
	}
	return r.pendingMemberChange()
}
