package mistakes

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Kind is the kind of a step.
type Kind string

// Ordinary events, which need no operator.
const (
	Snapshot     Kind = "snapshot"      // copy all disks while the nodes run
	ColdSnapshot Kind = "cold-snapshot" // stop each node in turn and copy its disk
	Collect      Kind = "collect"       // delete keys and wait for garbage collection
	Partition    Kind = "partition"     // separate the machines from all others
	Heal         Kind = "heal"
	Crash        Kind = "crash" // the machines stay down
	Start        Kind = "start"
	Restart      Kind = "restart"
	// ReplaceDisk gives each machine in turn an empty disk, provided that "can-stop --wipe" agrees. It
	// excuses no loss.
	ReplaceDisk Kind = "replace-disk"
)

// Mistakes with disks and files.
const (
	Rollback Kind = "rollback" // go back to a snapshot
	Restore  Kind = "restore"  // the same, and remove the identity files
	Wipe     Kind = "wipe"     // start without the volume
	Remount  Kind = "remount"  // bring back the volume that was last taken out
	Swap     Kind = "swap"     // exchange the disks of two machines
	CopyOver Kind = "copy"     // give the second machine a copy of the first one's disk
	Foreign  Kind = "foreign"  // use disks of an earlier cluster with the same file
	Clone    Kind = "clone"    // run a snapshot on another machine, with a file that lists the cluster
	Staging  Kind = "staging"  // run snapshots on other machines, with a file of their own
	Grow     Kind = "grow"     // add two nodes to the file, and start them before the others
	Trim     Kind = "trim"     // remove the second machine from the first one's file
	Found    Kind = "found"    // let empty nodes found a cluster without the silent ones, as an earlier release did
	Pin      Kind = "pin"      // set cluster_id in all files
)

// Commands. They are sent to any node that is ready, and may be refused.
const (
	Join     Kind = "join"
	Replace  Kind = "replace"
	Leave    Kind = "leave"
	Remove   Kind = "remove"
	Cancel   Kind = "cancel"
	Drop     Kind = "drop"
	Purge    Kind = "purge"
	Undelete Kind = "undelete"
)

// Expect checks the readiness of machines. Only scripted plans use it.
const Expect Kind = "expect"

// Step is one event of a plan.
type Step struct {
	Kind Kind
	// Machines are affected in this order. Machine nK runs node nK, and xK runs a copy of it.
	Machines []string
	// Age selects a snapshot; 0 is the latest.
	Age int
	// Gap is the time between the starts of two machines, and Pause the time until the next step.
	// Clients write during both.
	Gap, Pause time.Duration
	// Text is what Expect looks for in the readiness error. If it is empty, the node must be ready.
	Text string
}

// String describes the step for a report.
func (s Step) String() string {
	return fmt.Sprintf("%s %v (age %d, gap %v, pause %v) %s", s.Kind, s.Machines, s.Age, s.Gap, s.Pause, s.Text)
}

// Plan describes a run. The cluster starts with some data and a snapshot of every disk.
type Plan struct {
	Seed  uint64
	Nodes int
	Steps []Step
	// Unattended requires the cluster to recover without an operator.
	Unattended bool
}

// Draw returns a random plan with up to four mistakes, each followed by up to two ordinary events.
func Draw(seed uint64) Plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := Plan{Seed: seed, Nodes: 3 + r.IntN(3), Unattended: r.IntN(20) == 0}
	add := func(kind Kind) Step {
		machines := names(p.Nodes)
		r.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
		count := pick(r, 1, 1, 1, 2, p.Nodes-1, p.Nodes)
		switch kind {
		case Swap, CopyOver, Trim:
			count = 2
		case Clone, Replace, Leave, Remove, Crash:
			count = 1
		case Restore:
			count = pick(r, 1, 2, p.Nodes-1, p.Nodes)
		case Join:
			machines, count = []string{name(p.Nodes)}, 1
		}
		s := Step{
			Kind: kind, Machines: machines[:count], Age: r.IntN(2),
			Gap: pick(r, 0, 0, 3*time.Second), Pause: pick(r, 0, 300*time.Millisecond, 2*time.Second, 5*time.Second),
		}
		if kind == Remove || (kind == Replace && r.IntN(2) == 0) {
			p.Steps = append(p.Steps, Step{Kind: pick(r, Crash, Crash, Partition, Start), Machines: s.Machines})
		}
		if kind == Foreign && count < p.Nodes && r.IntN(2) == 0 {
			// The cluster is set up again while these machines are off.
			p.Steps = append(p.Steps, Step{Kind: Crash, Machines: s.Machines},
				Step{Kind: Wipe, Machines: machines[count:], Gap: s.Gap, Pause: 5 * time.Second},
				Step{Kind: Found, Machines: machines[count:], Pause: 3 * time.Second})
		}
		p.Steps = append(p.Steps, s)
		if kind == Wipe && seed%2 == 0 {
			p.Steps = append(p.Steps, Step{Kind: Found, Machines: s.Machines, Pause: s.Pause})
		}
		return s
	}
	events := func() {
		for range r.IntN(3) {
			add(pick(r, Snapshot, ColdSnapshot, Collect, Collect, Partition, Heal, Crash, Restart))
		}
	}
	undo := map[Kind]Kind{Wipe: Remount, Foreign: Remount, Join: Cancel, Replace: Cancel, Leave: Cancel, Remove: Join, Drop: Undelete}
	events()
	for range 1 + r.IntN(4) {
		kind := Restart
		if !p.Unattended {
			kind = pick(r, Rollback, Rollback, Restore, Restore, Wipe, Wipe, Swap, CopyOver, Foreign, Clone, Staging,
				Grow, Trim, Join, Replace, Leave, Remove, Drop, Purge)
		}
		s := add(kind)
		events()
		s.Kind = undo[kind]
		if s.Kind != "" && r.IntN(2) == 0 {
			p.Steps = append(p.Steps, s)
		}
	}
	if r.IntN(3) == 0 {
		add(pick(r, Heal, Heal, Start))
		add(ReplaceDisk)
	}
	return p
}

// Shrink removes the steps that a failing plan does not need in order to fail.
func Shrink(p Plan, fails func(Plan) bool) Plan {
	for i := len(p.Steps) - 1; i >= 0; i-- {
		shorter := p
		shorter.Steps = slices.Delete(slices.Clone(p.Steps), i, i+1)
		if fails(shorter) {
			p = shorter
		}
	}
	return p
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func name(index int) string { return fmt.Sprint("n", index+1) }

func names(count int) []string {
	out := make([]string, count)
	for i := range out {
		out[i] = name(i)
	}
	return out
}
