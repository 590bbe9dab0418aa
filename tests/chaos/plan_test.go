package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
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
	faultJoin    = "join"    // the spare node joins
	faultReplace = "replace" // the spare node replaces a running member
)

// fault is one entry of a plan.
type fault struct {
	kind     string
	from, to time.Duration // relative to the start of the storm
	// nodes are the affected nodes. For a partition, they are the smaller side and others is the
	// opposite side. For a membership change, they are the arguments of the command.
	nodes, others []string
}

func (f fault) String() string {
	s := f.kind + " " + strings.Join(f.nodes, " ")
	if len(f.others) > 0 {
		s += " | " + strings.Join(f.others, " ")
	}
	return s
}

func (f fault) isPartition() bool { return len(f.others) > 0 }

func (f fault) changesMembers() bool { return f.kind == faultJoin || f.kind == faultReplace }

// exclusive reports whether no other fault may overlap f.
func (f fault) exclusive() bool { return f.kind == faultWipe || f.changesMembers() }

const (
	// minLength is the duration of the shortest storm, which has little more than the required faults.
	minLength = 14 * time.Second
	// wipeInterval is the minimum time between wipes. The replicas must converge in between.
	wipeInterval = 15 * time.Second
	// faultGap is the minimum time between two faults that must not overlap.
	faultGap = 300 * time.Millisecond
)

// planner generates the faults of a storm.
type planner struct {
	r *rand.Rand
	// ids are all nodes, with the spare last. stable are those that are members throughout. Only they
	// are stopped, because the nemesis waits until a restarted node is ready.
	ids, stable []string
	// changeAt is the time of the membership change.
	changeAt time.Duration
	faults   []fault
}

// plan returns the faults of a storm, ordered by their start. The last of ids is the spare node. At
// most two nodes are down and one partition is active at a time. A wipe or the start of a membership
// change never overlaps another fault.
func plan(r *rand.Rand, length time.Duration, ids []string, oneWay bool) []fault {
	p := &planner{r: r, ids: ids}
	p.addRequired(length)
	for t := wipeInterval; t < length; t += p.between(300*time.Millisecond, time.Second) {
		f := p.processFault(faultWipe, t, p.between(300*time.Millisecond, 3*time.Second))
		if f.to < length && p.tryAdd(f) {
			t += wipeInterval
		}
	}
	kinds := []string{faultKill, faultKill, faultPause, faultPause, faultRestart, faultCut, faultCut, faultCut}
	if oneWay {
		kinds = append(kinds, faultOneWay, faultOneWay)
	}
	for t := p.faults[0].to; t < length; t += p.between(300*time.Millisecond, 2*time.Second) {
		kind, d := kinds[r.IntN(len(kinds))], p.between(500*time.Millisecond, 6*time.Second)
		f := p.processFault(kind, t, d)
		switch kind {
		case faultCut:
			f = p.partition(t, d, p.shuffled(p.stable)[:1+r.IntN(2)])
		case faultOneWay:
			f = p.partition(t, d, f.nodes)
			f.kind, f.others = faultOneWay, slices.Sorted(slices.Values(p.shuffled(f.others)[:1+r.IntN(len(f.others))]))
		}
		if f.to < length {
			p.tryAdd(f)
		}
	}
	slices.SortStableFunc(p.faults, func(a, b fault) int { return cmp.Compare(a.from, b.from) })
	return p.faults
}

// addRequired adds the faults that every storm has: a wipe, a membership change, and then a kill and
// three partitions in a row, of which the first and the last isolate the same node.
//
// The wipe comes before these partitions, because the clients are not paused for it, and the history of a
// fork may be on a single disk until the replicas have converged.
func (p *planner) addRequired(length time.Duration) {
	const second = time.Second
	spare := p.ids[len(p.ids)-1]
	p.stable = p.shuffled(p.ids[:len(p.ids)-1])
	p.changeAt = p.between(3*second, 3*second+length-minLength+1)
	change := fault{kind: faultJoin, from: p.changeAt, to: p.changeAt, nodes: []string{spare}}
	if p.r.IntN(2) == 0 {
		change.kind, change.nodes, p.stable = faultReplace, []string{p.stable[0], spare}, p.stable[1:]
	}
	p.faults = []fault{p.processFault(faultWipe, p.between(second, 2*second), second/2), change}
	t, lone := p.changeAt, p.shuffled(p.stable)[:1]
	for _, side := range [][]string{lone, p.shuffled(p.stable)[:2], lone} {
		f := p.partition(t+faultGap, p.between(2500*time.Millisecond, 3300*time.Millisecond), side)
		p.faults, t = append(p.faults, f), f.to
	}
	p.faults = append(p.faults, p.processFault(faultKill, p.changeAt+p.between(second, 7*second), p.between(second, 3*second)))
}

func (p *planner) between(a, b time.Duration) time.Duration {
	return a + time.Duration(p.r.Int64N(int64(b-a)))
}

func (p *planner) shuffled(ids []string) []string {
	ids = slices.Clone(ids)
	p.r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

func (p *planner) processFault(kind string, from, d time.Duration) fault {
	return fault{kind: kind, from: from, to: from + d, nodes: p.shuffled(p.stable)[:1]}
}

// partition cuts side off from all other nodes that run at that time.
func (p *planner) partition(from, d time.Duration, side []string) fault {
	running := p.ids
	if from < p.changeAt {
		running = running[:len(running)-1]
	}
	others := slices.DeleteFunc(slices.Clone(running), func(id string) bool { return slices.Contains(side, id) })
	return fault{kind: faultCut, from: from, to: from + d, nodes: slices.Sorted(slices.Values(side)), others: others}
}

// tryAdd adds f and returns true, unless it would break a rule of plan.
func (p *planner) tryAdd(f fault) bool {
	down := 0
	for _, other := range p.faults {
		switch {
		case other.to+faultGap <= f.from || f.to+faultGap <= other.from:
		case f.exclusive() || other.exclusive() || (f.isPartition() && other.isPartition()):
			return false
		case !f.isPartition() && !other.isPartition():
			down++
			if down == 2 || other.nodes[0] == f.nodes[0] {
				return false
			}
		}
	}
	p.faults = append(p.faults, f)
	return true
}
