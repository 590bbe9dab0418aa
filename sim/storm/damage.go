package storm

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"dynamo/sim/oracle"
	"dynamo/sim/plan"
)

// recoveryDelay is how long after the end of a fault the nodes may still be affected by it: they have
// to boot, detect each other, and deliver their hints.
const recoveryDelay = 3 * time.Second

// damage records what the faults so far have done to exact merges. It is safe for concurrent use.
type damage struct {
	sync.Mutex
	// historyLost is set once a fault may have removed entries from a version log.
	historyLost bool
	// hadFullDisk is set once a disk has been full.
	hadFullDisk bool
	// brokenResolvers holds the keyspaces that have had a failing or unlawful resolver.
	brokenResolvers []string
	// active is set while a fault is in progress. rebuilding is set from the loss of a replica or a
	// membership change, whose duration the plan does not fix, until the cluster has converged.
	active, rebuilding bool
	// recoveredAt is recoveryDelay after either was last cleared.
	recoveredAt time.Duration
	// separated is like active, and reconnectedAt like recoveredAt, but only for faults that separate nodes.
	separated     bool
	reconnectedAt time.Duration
	// clocksRightAt is when all nodes know the right time again after the latest ClockStep, or 0.
	clocksRightAt time.Duration
}

// destroysHistory reports whether a kind of fault can remove entries from a version log. A damaged or
// restored disk loses entries, and a node trims its log when its disk is full. The jumps of Clock and
// ClockJump can exceed a run's short settle_after and still be small enough to be trusted, or come with
// a restart, which makes them look like downtime.
//
// New disks and membership changes lose nothing, because the nemesis waits as the manual says.
func destroysHistory(k plan.Kind) bool {
	return slices.Contains([]plan.Kind{
		plan.FlipTables, plan.FlipLogs, plan.OldDisk, plan.DiskFull, plan.NoSpace, plan.Clock, plan.ClockJump,
	}, k)
}

// separatesNodes reports whether a fault can keep a node from getting a write or answering a read, for a reason other
// than a full disk.
func separatesNodes(f plan.Fault) bool {
	return !slices.Contains([]plan.Kind{plan.DiskFull, plan.Upgrade, plan.Failing, plan.Unlawful}, f.Kind)
}

// outlastsExpiryGrace reports whether a plan can keep replicas apart for nearly settle_after while
// clients write. A replica waits only that long for the renewal of an expired value.
func outlastsExpiryGrace(p plan.Plan) bool {
	harmless := []plan.Kind{
		plan.Slow, plan.Reorder, plan.Upgrade, plan.Failing, plan.Unlawful, plan.Join, plan.Resize, plan.Reweigh,
		plan.Age, plan.ReplaceDisks, plan.ReplaceNodes, plan.ClockStep, plan.Absence, plan.LongCut,
	}
	var began, recovered time.Duration
	for _, f := range p.Faults {
		if slices.Contains(harmless, f.Kind) {
			continue
		}
		if f.At >= recovered {
			began = f.At
		}
		end := f.At + f.For
		if f.Kind != plan.LongOutage { // The others end with the run.
			end = min(end, p.Length)
		}
		recovered = max(recovered, end+recoveryDelay)
		if recovered-began > (minSettleAfter+extraRetention(p))*3/4 {
			return true
		}
	}
	return false
}

// noteFault is called before a fault begins.
func (r *run) noteFault(f plan.Fault) {
	r.damage.Lock()
	defer r.damage.Unlock()
	r.damage.active = true
	r.damage.separated = r.damage.separated || separatesNodes(f)
	switch f.Kind {
	case plan.Wipe, plan.FlipTables, plan.FlipLogs, plan.OldDisk, plan.Join, plan.Leave, plan.Replace, plan.Remove,
		plan.ReplaceDisks, plan.ReplaceNodes:
		r.damage.rebuilding = true
	}
	r.damage.historyLost = r.damage.historyLost || destroysHistory(f.Kind)
	r.damage.hadFullDisk = r.damage.hadFullDisk || f.Kind == plan.DiskFull || f.Kind == plan.NoSpace
}

func (r *run) hadFullDisk() bool {
	r.damage.Lock()
	defer r.damage.Unlock()
	return r.damage.hadFullDisk
}

func (r *run) noteHistoryLost() {
	r.damage.Lock()
	defer r.damage.Unlock()
	r.damage.historyLost = true
}

// noteWrongClocks is called before a ClockStep, whose effect on the cluster's time ends at until.
func (r *run) noteWrongClocks(until time.Duration) {
	r.damage.Lock()
	defer r.damage.Unlock()
	r.damage.clocksRightAt = until
}

// wrongClocksSince reports whether a ClockStep has affected the cluster's time since a time of the run.
func (r *run) wrongClocksSince(at time.Duration) bool {
	r.damage.Lock()
	defer r.damage.Unlock()
	return at < r.damage.clocksRightAt
}

func (r *run) noteBrokenResolver(keyspace string) {
	r.damage.Lock()
	defer r.damage.Unlock()
	r.damage.brokenResolvers = append(r.damage.brokenResolvers, keyspace)
}

func (r *run) noteConverged() {
	r.noteFilledDisks()
	r.damage.Lock()
	defer r.damage.Unlock()
	if r.damage.rebuilding {
		r.damage.rebuilding, r.damage.recoveredAt = false, r.elapsed()+recoveryDelay
		r.damage.reconnectedAt = r.damage.recoveredAt
	}
}

// noteActiveFaults is called when a fault has begun or ended.
func (r *run) noteActiveFaults() {
	r.damage.Lock()
	defer r.damage.Unlock()
	if r.damage.active {
		r.damage.recoveredAt = r.elapsed() + recoveryDelay
	}
	r.damage.active = len(r.nemesis.active) > 0
	if r.damage.separated {
		r.damage.reconnectedAt = r.elapsed() + recoveryDelay
	}
	r.damage.separated = false
	for i := range r.nemesis.active {
		r.damage.separated = r.damage.separated || separatesNodes(r.plan.Faults[i])
	}
}

// connectedSince returns the time since which all nodes have been running and reachable, or false if they may not
// be now. Their disks may be full.
func (r *run) connectedSince() (time.Duration, bool) {
	r.damage.Lock()
	defer r.damage.Unlock()
	return r.damage.reconnectedAt, !r.damage.separated && !r.damage.rebuilding && r.elapsed() >= r.damage.reconnectedAt
}

// hasLongFaults reports whether the faults have gone on for longer than nodes keep expired values.
func (r *run) hasLongFaults() bool {
	return r.faulty.Load() && cmp.Or(time.Duration(r.faultsEnded.Load()), r.elapsed()) > r.limits.SettleAfter
}

// mayConflict reports whether the faults so far can leave a key of a keyspace without an exact merge.
func (r *run) mayConflict(keyspace string) bool {
	r.damage.Lock()
	defer r.damage.Unlock()
	return r.damage.historyLost || slices.Contains(r.damage.brokenResolvers, keyspace) || r.plan.SmallHistory
}

// network returns the state of the network for package oracle. Faults overlap at random, so no
// partition counts as detected.
func (r *run) network() oracle.Network {
	r.damage.Lock()
	defer r.damage.Unlock()
	if r.damage.active || r.damage.rebuilding || r.elapsed() < r.damage.recoveredAt {
		return oracle.Unstable
	}
	return oracle.Connected
}
