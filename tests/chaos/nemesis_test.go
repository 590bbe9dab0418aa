package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Fault kinds.
const (
	faultKill    = "kill"    // kill -9, and a restart later
	faultPause   = "pause"   // SIGSTOP, SIGCONT
	faultRestart = "restart" // SIGTERM, and a restart later
	faultWipe    = "wipe"    // kill -9, data removed, and a restart later
	faultCut     = "cut"     // network partition into two groups
	faultOneWay  = "one-way" // packets from one node to some others are dropped
)

// fault is one entry of a plan.
type fault struct {
	kind     string
	from, to time.Duration // relative to the start of the storm
	// nodes are the affected nodes. For a partition, they are the smaller side and others is the
	// opposite side.
	nodes, others []string
}

func (f fault) String() string {
	s := f.kind + " " + strings.Join(f.nodes, " ")
	if len(f.others) > 0 {
		s += " | " + strings.Join(f.others, " ")
	}
	return s
}

// wipeInterval is the minimum time between wipes. The replicas must converge in between.
const wipeInterval = 15 * time.Second

// plan generates the faults of a storm. At most two nodes are down and one partition is active at a
// time. A wipe never overlaps another fault.
func plan(r *rand.Rand, length time.Duration, ids []string, oneWay bool) []fault {
	kinds := []string{faultKill, faultKill, faultPause, faultPause, faultRestart, faultCut, faultCut, faultCut}
	if oneWay {
		kinds = append(kinds, faultOneWay, faultOneWay)
	}
	between := func(a, b time.Duration) time.Duration { return a + time.Duration(r.Int64N(int64(b-a))) }
	var out []fault
	lastEnd := time.Duration(0) // when the last fault ends
	lastWipe := -wipeInterval + 4*time.Second
	busy := func(t time.Duration, match func(fault) bool) int {
		n := 0
		for _, f := range out {
			if f.to+500*time.Millisecond > t && match(f) {
				n++
			}
		}
		return n
	}
	for t := between(500*time.Millisecond, 2*time.Second); ; t += between(300*time.Millisecond, 2*time.Second) {
		if t >= length {
			return out
		}
		if t-lastWipe >= wipeInterval {
			t = max(t, lastEnd+500*time.Millisecond)
			f := fault{kind: faultWipe, from: t, to: t + between(300*time.Millisecond, 3*time.Second), nodes: []string{ids[r.IntN(len(ids))]}}
			if f.to >= length {
				continue
			}
			out, lastWipe, lastEnd, t = append(out, f), f.from, f.to, f.to
			continue
		}
		f := fault{kind: kinds[r.IntN(len(kinds))], from: t, to: t + between(500*time.Millisecond, 6*time.Second)}
		if f.to >= length {
			continue
		}
		shuffled := slices.Clone(ids)
		r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		switch f.kind {
		case faultCut, faultOneWay:
			if busy(t, func(f fault) bool { return len(f.others) > 0 }) > 0 {
				continue
			}
			k := 1 + r.IntN(2)
			f.nodes, f.others = shuffled[:k], shuffled[k:]
			if f.kind == faultOneWay {
				f.nodes, f.others = shuffled[:1], shuffled[1:2+r.IntN(len(ids)-1)]
			}
		default:
			f.nodes = shuffled[:1]
			if busy(t, func(f fault) bool { return len(f.others) == 0 }) >= 2 ||
				busy(t, func(o fault) bool { return len(o.others) == 0 && o.nodes[0] == f.nodes[0] }) > 0 {
				continue
			}
		}
		slices.Sort(f.nodes)
		slices.Sort(f.others)
		out, lastEnd = append(out, f), max(lastEnd, f.to)
	}
}

// nemesis injects the faults of a plan. Nothing else controls the processes or the network during a
// storm.
type nemesis struct {
	run    *run
	c      *cluster
	counts map[string]int
	steps  []string      // timestamped log
	wiped  bool          // a node was wiped since the replicas last converged
	held   time.Duration // total time that clients were paused for convergence
}

func (n *nemesis) logf(format string, args ...any) {
	n.steps = append(n.steps, fmt.Sprintf("%8.3fs nemesis %s", n.run.since().Seconds(), fmt.Sprintf(format, args...)))
}

type event struct {
	at    time.Duration
	begin bool
	fault fault
}

// play executes a plan. A slow step delays all later ones.
func (n *nemesis) play(ctx context.Context, faults []fault, length time.Duration) error {
	var events []event
	for _, f := range faults {
		events = append(events, event{f.from, true, f}, event{f.to, false, f})
	}
	slices.SortStableFunc(events, func(a, b event) int { return int(a.at - b.at) })
	delay := n.run.since()
	for _, m := range events {
		select {
		case <-time.After(m.at + delay - n.run.since()):
		case <-ctx.Done():
			return ctx.Err()
		}
		planned := n.run.since()
		f := n.begin
		if !m.begin {
			f = n.end
		}
		if err := f(ctx, m.fault); err != nil {
			n.logf("%s failed: %v", m.fault, err)
			return fmt.Errorf("%s: %w", m.fault, err)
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

func (n *nemesis) begin(ctx context.Context, f fault) error {
	if f.kind == faultWipe && n.wiped {
		if err := n.pauseUntilConverged(ctx); err != nil {
			return err
		}
	}
	n.counts[f.kind]++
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
	switch f.kind {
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
	defer n.run.orders.Pause()()
	began := n.run.since()
	if err := n.run.waitConverged(ctx); err != nil {
		return err
	}
	n.wiped = false
	took := n.run.since() - began
	n.held += took
	n.logf("replicas converged; clients were paused for %.1f s", took.Seconds())
	return nil
}
