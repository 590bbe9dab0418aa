package chaos

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"
)

// nemesis injects the faults of a plan. Nothing else controls the processes or the network during a
// storm.
type nemesis struct {
	run    *run
	c      *cluster
	counts map[string]int
	steps  []string      // timestamped log
	wiped  bool          // a node was wiped since the replicas last converged
	held   time.Duration // total time that clients were paused for convergence
	// convergedAt is when the replicas last converged.
	convergedAt time.Duration
	// endFault holds the functions that end the active faults for package variable, by their description.
	endFault map[string]func()
}

// maxDisturbance is the time after which the replicas must converge before another fault begins. Faults
// in a row can keep replicas apart, and after settle_after that would end in conflicts. The rest of
// settle_after is for the faults in progress, which take several times as long on a slow machine.
const maxDisturbance = settleAfter * 2 / 5

func (n *nemesis) logf(format string, args ...any) {
	n.steps = append(n.steps, fmt.Sprintf("%8.3fs nemesis %s", n.run.since().Seconds(), fmt.Sprintf(format, args...)))
}

type event struct {
	at    time.Duration
	begin bool
	// index is that of the fault in its plan.
	index int
}

// play executes a plan. A slow step delays all later ones.
func (n *nemesis) play(ctx context.Context, faults []fault, length time.Duration) error {
	var events []event
	for i, f := range faults {
		events = append(events, event{f.from, true, i}, event{f.to, false, i})
	}
	slices.SortStableFunc(events, func(a, b event) int { return int(a.at - b.at) })
	delay, active := n.run.since(), map[int]bool{}
	for _, m := range events {
		select {
		case <-time.After(m.at + delay - n.run.since()):
		case <-ctx.Done():
			return ctx.Err()
		}
		planned, f := n.run.since(), faults[m.index]
		var err error
		switch {
		case !m.begin && active[m.index]:
			delete(active, m.index)
			err = n.end(ctx, f)
		case !m.begin: // It was skipped.
		case len(active) > 0 && n.mustConverge():
			n.logf("skipped, because the replicas must converge first: %s", f)
		default:
			if len(active) == 0 && (n.mustConverge() || (f.kind == faultWipe && n.wiped)) {
				err = n.pauseUntilConverged(ctx)
			}
			if err == nil {
				active[m.index] = true
				err = n.begin(ctx, f)
			}
		}
		if err != nil {
			n.logf("%s failed: %v", f, err)
			return fmt.Errorf("%s: %w", f, err)
		}
		delay += n.run.since() - planned
	}
	select {
	case <-time.After(length + delay - n.run.since()):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *nemesis) mustConverge() bool { return n.run.since()-n.convergedAt > maxDisturbance }

func (n *nemesis) begin(ctx context.Context, f fault) error {
	n.counts[f.kind]++
	n.endFault[f.String()] = n.run.variables.BeginFault(f.kind)
	n.logf("%s", f)
	s := n.c.server(f.nodes[0])
	switch f.kind {
	case faultKill:
		s.Kill()
		return nil
	case faultPause:
		return n.c.pause(s)
	case faultRestart:
		return s.Stop(syscall.SIGTERM)
	case faultJoin, faultReplace:
		return n.c.changeMembers(ctx, f)
	case faultWipe:
		n.wiped = true
		s.Kill()
		return os.RemoveAll(s.DataDir)
	}
	for _, a := range f.nodes {
		for _, b := range f.others {
			if err := n.c.network.cut(ctx, n.c.server(a), n.c.server(b)); err != nil {
				return err
			}
			if f.kind == faultOneWay {
				continue
			}
			if err := n.c.network.cut(ctx, n.c.server(b), n.c.server(a)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *nemesis) end(ctx context.Context, f fault) error {
	s := n.c.server(f.nodes[0])
	defer n.logf("ended: %s", f)
	defer n.endFault[f.String()]()
	switch f.kind {
	case faultJoin, faultReplace:
		return nil
	case faultCut, faultOneWay:
		return n.c.network.heal(ctx)
	case faultPause:
		if err := n.c.resume(s); err != nil {
			return err
		}
		return n.c.network.reapplyCuts(ctx, s)
	}
	return n.c.start(ctx, s)
}

// pauseUntilConverged pauses the clients until all replicas have converged. This must precede the
// next wipe, because a write with W=2 survives the loss of only one disk.
func (n *nemesis) pauseUntilConverged(ctx context.Context) error {
	n.run.gate.Lock()
	defer n.run.gate.Unlock()
	for _, f := range n.run.features {
		if p, ok := f.(pauser); ok {
			defer p.Pause()()
		}
	}
	began := n.run.since()
	if err := n.run.waitConverged(ctx); err != nil {
		return err
	}
	n.wiped, n.convergedAt = false, n.run.since()
	took := n.run.since() - began
	n.held += took
	n.logf("replicas converged; clients were paused for %.1f s", took.Seconds())
	return nil
}
