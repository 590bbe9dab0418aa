// Package plan generates the fault schedule of a simulation ([Draw]).
package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is the type of a fault.
type Kind string

// The kinds of fault. A fault lasts from At to At+For.
const (
	// Cut partitions Nodes from all other nodes.
	Cut Kind = "cut"
	// ZoneCut is Cut of all nodes of a zone.
	ZoneCut Kind = "zone-cut"
	// OneWay drops the outgoing messages of Nodes but delivers incoming ones.
	OneWay Kind = "one-way"
	// Kill simulates a power loss in which a random Percent of the unsynced data survives.
	Kill Kind = "kill"
	// ZoneKill is Kill of all nodes of a zone, Blackout of all nodes.
	ZoneKill Kind = "zone-kill"
	Blackout Kind = "blackout"
	// Restart shuts a node down gracefully and starts it again.
	Restart Kind = "restart"
	// Bounce crashes and restarts a node several times within a second.
	Bounce Kind = "bounce"
	// BootKill crashes a node, and crashes it again during boot after Percent disk writes and
	// syncs.
	BootKill Kind = "boot-kill"
	// Pause delays the messages and WAL writes of Nodes until the fault ends.
	Pause Kind = "pause"
	// LossyNetwork degrades the whole network: messages are delayed by up to Percent milliseconds, 5%
	// are lost and 5% are duplicated.
	LossyNetwork Kind = "weather"
	// Slow delays messages to and from Nodes by Percent to 2*Percent milliseconds.
	Slow Kind = "slow"
	// Reorder delays every third message to and from Nodes by 10*Percent milliseconds.
	Reorder Kind = "reorder"
	// ClockJump shifts the wall clocks of Nodes by Offset and makes them drift by Percent percent.
	// They jump back when the fault ends.
	ClockJump Kind = "clock-jump"
	// Clock is ClockJump with a restart of Nodes after both jumps.
	Clock Kind = "clock"
	// SyncError fails a node's WAL syncs until it restarts. Percent of the unsynced data survives.
	SyncError Kind = "sync-error"
	// ReadError makes reads of tables fail.
	ReadError Kind = "read-error"
	// HangWrites blocks the WAL writes and syncs of a node until the fault ends.
	HangWrites Kind = "hang-writes"
	// HangAll is HangWrites on a disk that serves no reads of tables either. They fail instead of blocking, because the
	// store holds mutexes during some of them, which would stop virtual time.
	HangAll Kind = "hang-all"
	// SlowDisk makes each WAL sync of a node take Percent milliseconds.
	SlowDisk Kind = "slow-disk"
	// DiskFull fills a disk except for the node's reserve.
	DiskFull Kind = "disk-full"
	// NoSpace fills a disk completely: writes fail, and the node cannot boot until the fault ends.
	NoSpace Kind = "no-space"
	// Wipe kills a node and gives it an empty disk. This and the next three kinds lose a replica,
	// so the cluster is fully repaired first.
	Wipe Kind = "wipe"
	// FlipTables flips one bit in each of a node's tables, and FlipLogs in each WAL file.
	FlipTables Kind = "flip-tables"
	FlipLogs   Kind = "flip-logs"
	// OldDisk kills a node and restores the disk that it had at At/2.
	OldDisk Kind = "old-disk"
	// Upgrade binds an equivalent version of a resolver, using one of the rollout methods.
	Upgrade Kind = "upgrade"
	// Failing binds a resolver version that traps or runs out of fuel for some values. A correct
	// version replaces it when the fault ends.
	Failing Kind = "failing-resolver"
	// Unlawful tries to bind a version whose result depends on sibling order, and then overrides
	// the law check. A correct version replaces it when the fault ends.
	Unlawful Kind = "unlawful-resolver"
	// LateBoot delays the first boot of a minority of the nodes until At. Only the first such fault of
	// a plan takes effect.
	LateBoot Kind = "late"
	// LongOutage shuts a node down for so long that the others would collect tombstones if they did not
	// wait for it.
	LongOutage Kind = "away"
	// Join adds a node, Leave decommissions a member, Replace replaces a member with a new node,
	// and Remove removes a member that was lost with its disk. If Percent is odd, a replaced member
	// is lost too. The cluster is fully repaired before a disk is lost.
	Join    Kind = "join"
	Leave   Kind = "leave"
	Replace Kind = "replace"
	Remove  Kind = "remove"
	// Resize changes N of all keyspaces to 2 or 3, depending on Percent.
	Resize Kind = "resize"
	// Reweigh changes a member's weight to a value derived from Percent.
	Reweigh Kind = "reweigh"
)

// Fault is one scheduled fault.
type Fault struct {
	Kind    Kind
	At, For time.Duration
	// Nodes are the affected nodes.
	Nodes   []string `json:",omitempty"`
	Percent int      `json:",omitempty"`
	// Offset is the size of a clock jump.
	Offset time.Duration `json:",omitempty"`
}

// String formats the fault as a line of a schedule.
func (f Fault) String() string {
	s := fmt.Sprintf("%8.3fs for %6.3fs %s", f.At.Seconds(), f.For.Seconds(), f.Kind)
	if len(f.Nodes) > 0 {
		s += " " + strings.Join(f.Nodes, " ")
	}
	if f.Percent != 0 {
		s += fmt.Sprintf(" %d%%", f.Percent)
	}
	if f.Offset != 0 {
		s += fmt.Sprintf(" by %v", f.Offset)
	}
	return s
}

// Plan holds the parameters and faults of a run. The same plan and seed reproduce a run; a subset
// of the faults gives a different execution.
type Plan struct {
	Seed  uint64
	Nodes int
	// Length is the duration of the workload and faults. The cluster is then healed and checked.
	Length  time.Duration
	Clients int
	// Pause is the maximum delay between two calls of a client.
	Pause time.Duration
	// Keys is the number of keys per workload.
	Keys   int
	Faults []Fault
	// SmallHistory gives the nodes too little space for their version logs and receipts.
	SmallHistory bool `json:",omitempty"`
}

// Has reports whether a fault of one of the kinds is planned.
func (p Plan) Has(kinds ...Kind) bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return slices.Contains(kinds, f.Kind) })
}

// Spares returns the number of nodes that may join during the run.
func (p Plan) Spares() int {
	n := 0
	for _, f := range p.Faults {
		switch f.Kind {
		case Join, Replace:
			n++
		case ReplaceNodes:
			n += p.Nodes
		}
	}
	return n
}

// MovesPartitions reports whether the plan changes the owners of partitions.
func (p Plan) MovesPartitions() bool {
	return p.Has(Join, Leave, Replace, Remove, Resize, Reweigh, ReplaceNodes)
}

// JoinsOrLeaves reports whether the plan adds a node to the cluster, or removes it.
func (p Plan) JoinsOrLeaves(id string) bool {
	for spare := range p.Spares() {
		if id == fmt.Sprint("n", p.Nodes+spare+1) {
			return true
		}
	}
	return p.Has(ReplaceNodes) || slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return slices.Contains([]Kind{Leave, Replace, Remove}, f.Kind) && slices.Contains(f.Nodes, id)
	})
}

// MayLeakStore reports whether a WAL failure may leave a store that cannot be closed. Its pebble
// goroutines then remain until the process exits.
func (p Plan) MayLeakStore() bool {
	return p.Has(SyncError, ReadError, HangAll, NoSpace, FlipTables, FlipLogs, BootKill)
}

// Skewed reports whether the plan has clock faults, so that the last write may not have the highest
// timestamp.
func (p Plan) Skewed() bool { return p.Has(Clock, ClockJump, ClockStep) }

// MajorityClocksCorrect reports whether a majority of the clocks is always correct and known to the
// other nodes, so that no context expires early. A node that boots in isolation has only its own
// clock. A ClockStep does not count, because it overlaps no other fault.
func (p Plan) MajorityClocksCorrect() bool {
	networkFaults := []Kind{Cut, ZoneCut, OneWay, Pause, LossyNetwork, Slow, Reorder}
	if p.Has(networkFaults...) && slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind != ClockJump && !slices.Contains(networkFaults, f.Kind) }) {
		return !p.Has(Clock, ClockJump)
	}
	wrong, unreachable := map[string]bool{}, map[string]bool{}
	for _, f := range p.Faults {
		of := unreachable // any other fault may make the node unreachable, so its clock has no vote
		if f.Kind == Clock || f.Kind == ClockJump {
			of = wrong
		}
		for _, id := range f.Nodes {
			of[id] = true
		}
	}
	for id := range wrong {
		delete(unreachable, id)
	}
	return len(wrong) == 0 || 2*len(wrong) < p.Nodes-len(unreachable)
}

// Skew returns an upper bound on clock differences and jumps, and thus on how early or late a node
// may consider a deadline reached. A ClockStep does not count, because nodes must not trust it.
func (p Plan) Skew() time.Duration {
	var maxOffset, minOffset time.Duration
	drift := 0
	for _, f := range p.Faults {
		if f.Kind == Clock || f.Kind == ClockJump {
			maxOffset, minOffset = max(maxOffset, f.Offset), min(minOffset, f.Offset)
			drift = max(drift, f.Percent, -f.Percent)
		}
	}
	return maxOffset - minOffset + 2*(maxOffset-minOffset+time.Minute)*time.Duration(drift)/100
}

// Draw generates the plan for a seed. If nodes is 0, it also chooses the cluster size. Half of the
// plans are aged.
func Draw(seed uint64, nodes int, length time.Duration) Plan {
	return DrawOf(seed, nodes, length, nil)
}

// DrawOf is like Draw, but uses only the given kinds, if any. Listing a kind twice doubles its
// frequency. The plan is then aged only if Age is among them.
func DrawOf(seed uint64, nodes int, length time.Duration, only []Kind) Plan {
	r := rand.New(rand.NewPCG(seed, 0x706c616e))
	unrestricted := nodes == 0 && len(only) == 0
	if nodes == 0 {
		nodes = 3 + r.IntN(5)
		if r.IntN(8) == 0 { // large clusters are expensive
			nodes = 8 + r.IntN(2)
		}
	}
	p := Plan{Seed: seed, Nodes: nodes, Length: length, Clients: 3 + r.IntN(6), Keys: 2 + r.IntN(4), Pause: 900 * time.Millisecond}
	if r.IntN(5) == 0 { // high load is expensive
		p.Pause, p.Keys = 150*time.Millisecond, 2+r.IntN(8)
	}
	kinds := commonKinds()
	if r.IntN(4) > 0 { // most runs have correct clocks, which allows stricter checks
		kinds = slices.DeleteFunc(kinds, func(k Kind) bool { return k == Clock || k == ClockJump })
	}
	aging := rand.New(rand.NewPCG(seed, 0x616765)) // a separate stream leaves other choices unchanged
	aged := aging.IntN(2) == 0
	if len(only) > 0 {
		aged = slices.Contains(only, Age)
		kinds = slices.DeleteFunc(slices.Clone(only), func(k Kind) bool { return slices.Contains(AgedKinds(), k) })
	}
	for t := between(r, 0, 3*time.Second); t < length && len(kinds) > 0; t += between(r, 100*time.Millisecond, 4*time.Second) {
		f := Fault{Kind: kinds[r.IntN(len(kinds))], At: t, For: between(r, 100*time.Millisecond, 8*time.Second)}
		f.Draw(r, nodes)
		p.Faults = append(p.Faults, f)
	}
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	if r.IntN(2) == 0 {
		p.limitClockFaults()
	}
	if aged && length > 0 {
		p.addAging(aging)
	}
	// A full disk discards history, which would weaken the checks of an aged plan.
	if unrestricted && !aged {
		p.fillDisksDuringMove(rand.New(rand.NewPCG(seed, 0x66756c6c)))
	}
	if len(only) == 0 {
		p.addHang(rand.New(rand.NewPCG(seed, 0x68616e67)))
		p.addSlowNode(rand.New(rand.NewPCG(seed, 0x736c6f77)))
	}
	return p
}

// addSlowNode gives a quarter of the plans one node whose round trips take at least 200 ms, for long enough that the
// others adapt to it.
func (p *Plan) addSlowNode(r *rand.Rand) {
	if r.IntN(4) > 0 || p.Length < 2*time.Second {
		return
	}
	slow := Fault{Kind: Slow, At: between(r, 0, p.Length/2), For: between(r, 4*time.Second, 8*time.Second), Percent: 100}
	slow.Nodes = []string{fmt.Sprint("n", 1+r.IntN(p.Nodes))}
	if p.Aged() {
		slow.At = max(slow.At, p.Faults[0].At) // the cluster ages before its first fault
	}
	p.Faults = append(p.Faults, slow)
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// fillDisksDuringMove fills some disks in half of the plans with a join, leave or replacement. They fill up early
// enough to miss writes before the first such change, and stay full long enough for it to finish.
func (p *Plan) fillDisksDuringMove(r *rand.Rand) {
	const lead, length = 2 * time.Second, 10 * time.Second
	i := slices.IndexFunc(p.Faults, func(f Fault) bool { return f.Kind == Join || f.Kind == Leave || f.Kind == Replace })
	if i < 0 || r.IntN(2) == 0 {
		return
	}
	full := Fault{Kind: DiskFull, At: max(p.Faults[i].At-lead, 0), For: length}
	full.Draw(r, p.Nodes)
	p.Faults = append(p.Faults, full)
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// limitClockFaults confines clock faults to the last nodes, so that a majority stays correct.
func (p Plan) limitClockFaults() {
	for i, f := range p.Faults {
		if f.Kind == Clock || f.Kind == ClockJump {
			p.Faults[i].Nodes = nil
			for n := range min(len(f.Nodes), (p.Nodes-1)/2) {
				p.Faults[i].Nodes = append(p.Faults[i].Nodes, fmt.Sprint("n", p.Nodes-n))
			}
			slices.Sort(p.Faults[i].Nodes)
		}
	}
}

func between(r *rand.Rand, a, b time.Duration) time.Duration {
	return a + time.Duration(r.Int64N(int64(b-a)))
}

// Kinds lists the kinds of fault, except for AgedKinds. The more frequent ones appear twice.
func Kinds() []Kind { return append(commonKinds(), HangKinds()...) }

// commonKinds lists the kinds from which the faults of a plan are drawn in turn.
func commonKinds() []Kind {
	return []Kind{
		Cut, Cut, OneWay, Kill, Kill, Kill, Restart, LossyNetwork, Wipe, Pause, Pause, Slow, Reorder, Clock, ClockJump, SyncError, ReadError, DiskFull,
		NoSpace, FlipTables, FlipLogs, OldDisk, ZoneCut, ZoneKill, Blackout, Bounce, BootKill,
		Upgrade, Failing, Unlawful, LateBoot, LongOutage, Join, Leave, Replace, Remove, Resize, Reweigh,
	}
}

// Draw chooses the fault's nodes and severity.
func (f *Fault) Draw(r *rand.Rand, nodes int) {
	count := 1
	switch f.Kind {
	case Cut, OneWay, Slow, Reorder, Pause:
		count = 1 + r.IntN(nodes/2)
	case Kill:
		if r.IntN(4) == 0 {
			count = 1 + r.IntN(nodes)
		}
	case Blackout:
		count = nodes
	case LateBoot:
		count = 1 + r.IntN(max(1, (nodes-1)/2))
	case LossyNetwork, Upgrade, Failing, Unlawful, Join, Resize:
		count = 0
	case Clock, ClockJump, DiskFull:
		count = 1 + r.IntN(nodes)
	}
	f.Percent = r.IntN(101)
	switch f.Kind {
	case LossyNetwork, Slow, Reorder:
		f.Percent = 1 + r.IntN(200)
	case Clock, ClockJump:
		f.Percent, f.Offset = r.IntN(21)-10, between(r, -5*time.Minute, 5*time.Minute)
	case SlowDisk:
		f.Percent = 300 + r.IntN(2700)
	case BootKill:
		f.Percent = 1 + r.IntN(60)
	case Cut, OneWay, ZoneCut, Restart, Pause, ReadError, HangWrites, HangAll, DiskFull, NoSpace, Wipe, OldDisk, LateBoot, Join, Leave, Remove:
		f.Percent = 0
	case LongOutage:
		f.Percent, f.For = 0, between(r, 19*time.Second, 26*time.Second)
	}
	if f.Kind == ZoneCut || f.Kind == ZoneKill {
		for i := r.IntN(3); i < nodes; i += 3 { // sim.Config assigns zones round-robin
			f.Nodes = append(f.Nodes, fmt.Sprint("n", i+1))
		}
		return
	}
	for _, i := range r.Perm(nodes)[:count] {
		f.Nodes = append(f.Nodes, fmt.Sprint("n", i+1))
	}
	slices.Sort(f.Nodes)
}
