package storm

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/plan"
)

const (
	// The free space of a normal disk, and of one on which a node refuses writes.
	ampleBytes  = 500 << 20
	scarceBytes = 10 << 20
)

// backup is a snapshot of a node's disk.
type backup struct {
	at   time.Duration
	disk *sim.Disk
	// members are the members recorded on the disk.
	members []string
	// epoch is the garbage collection epoch of the disk.
	epoch uint64
}

// crash simulates a power loss on those of the nodes that are running.
func (r *run) crash(ctx context.Context, percent int, ids ...string) error {
	for _, id := range ids {
		if r.c.Node(id) == nil {
			continue
		}
		r.noteStop(id)
		if err := r.c.Crash(ctx, id, percent); err != nil {
			r.logf("failed to close %s after its crash: %v", id, err)
		}
	}
	return ctx.Err()
}

// start boots all nodes except those of a LateBoot fault, and waits until they are ready.
func (r *run) start(ctx context.Context) error {
	if i := slices.IndexFunc(r.plan.Faults, func(f plan.Fault) bool { return f.Kind == plan.LateBoot }); i >= 0 {
		r.nemesis.active[i] = true
		r.report.Faults[plan.LateBoot]++
		r.faulty.Store(true)
	}
	if err := r.boot(ctx); err != nil {
		return err
	}
	if r.plan.Has(plan.LateBoot) {
		if err := r.c.FoundWithoutOthers(ctx, r.existingNodes()...); err != nil {
			return err
		}
	}
	for _, id := range r.existingNodes() {
		if n := r.c.Node(id); n != nil {
			select {
			case <-n.Ready():
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// finishAwayFaults lets the LongOutage faults run to their end, and ends all other faults. A bug
// that collects tombstones while a node is down then has time to show.
func (r *run) finishAwayFaults(ctx context.Context) error {
	var back time.Duration
	leave := map[int]bool{}
	for i, f := range r.plan.Faults {
		if r.nemesis.active[i] && f.Kind == plan.LongOutage {
			back, leave[i] = max(back, f.At+f.For), true
		}
	}
	if back == 0 {
		return nil
	}
	r.nemesis.active = leave
	r.applyFaults()
	if err := r.boot(ctx); err != nil {
		return err
	}
	return r.sleepUntilPlanTime(ctx, back)
}

// boot starts the stopped nodes, except those that an active fault keeps down.
func (r *run) boot(ctx context.Context) error {
	for _, id := range r.existingNodes() {
		if r.c.Node(id) != nil || id == r.nemesis.absent || r.hasFault(id, plan.Kill, plan.ZoneKill, plan.Blackout, plan.Restart, plan.BootKill, plan.Wipe, plan.FlipTables, plan.FlipLogs, plan.OldDisk, plan.LateBoot, plan.LongOutage) {
			continue
		}
		if err := r.bootOne(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// bootOne boots a node as an operator would. An unusable database is set aside if a fault has
// damaged it. A node with a failing disk stays down until the fault ends.
func (r *run) bootOne(ctx context.Context, id string) error {
	r.logf("boot %s", id)
	err := r.c.Boot(ctx, id)
	switch {
	case err == nil:
	case r.hasFault(id, plan.SyncError, plan.ReadError, plan.HangAll, plan.NoSpace):
		r.logf("failed to boot %s: %v", id, err)
		return nil
	case errors.Is(err, store.ErrNeedsRepair) && r.nemesis.damaged[id]:
		r.clearFatal(id)
		return r.bootOne(ctx, id)
	case errors.Is(err, store.ErrUnusable) && r.nemesis.damaged[id]:
		r.logf("set aside the database of %s: %v", id, err)
		r.report.SetAside++
		r.clearFatal(id)
		err = r.c.BootReset(ctx, id)
	}
	if err == nil {
		r.noteBoot(id)
		r.applyFaults() // stopping the node has cleared any pause
	}
	return err
}

// close shuts all nodes down. The last compaction may be the first to find a damaged table.
func (r *run) close(ctx context.Context) error {
	var errs []error
	for _, id := range r.existingNodes() {
		err := r.c.Stop(ctx, id)
		if errors.Is(err, store.ErrNeedsRepair) && r.nemesis.damaged[id] {
			err = nil
		}
		errs = append(errs, err)
	}
	return errors.Join(append(errs, r.c.Close(ctx))...)
}

// clearFatal discards a node's pending fatal errors after the caller has handled them.
func (r *run) clearFatal(id string) {
	for range len(r.fatal) {
		if other := <-r.fatal; other != id {
			r.fatal <- other
		}
	}
}

// restartFailed restarts a node after a fatal error.
func (r *run) restartFailed(ctx context.Context, id string) error {
	r.logf("restart %s", id)
	percent := 0
	for i, f := range r.plan.Faults {
		if r.nemesis.active[i] && f.Kind == plan.SyncError && f.Nodes[0] == id {
			percent = f.Percent
			delete(r.nemesis.active, i)
		}
	}
	if err := r.crash(ctx, percent, id); err != nil {
		return err
	}
	r.applyFaults()
	return r.bootOne(ctx, id)
}

// bounce crashes and restarts a node several times.
func (r *run) bounce(ctx context.Context, f plan.Fault) error {
	for i := range 3 + f.Percent%3 {
		if err := r.crash(ctx, f.Percent, f.Nodes...); err != nil {
			return err
		}
		if err := r.boot(ctx); err != nil {
			return err
		}
		if err := r.sleepUntil(ctx, r.elapsed()+time.Duration(1+(f.Percent*(i+1)*37)%300)*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// crashDuringBoot crashes a node, and crashes it again while it boots.
func (r *run) crashDuringBoot(ctx context.Context, f plan.Fault) error {
	id := f.Nodes[0]
	if err := r.crash(ctx, f.Percent, id); err != nil {
		return err
	}
	if r.hasFault(id, plan.SyncError, plan.ReadError, plan.HangAll, plan.NoSpace) {
		return nil
	}
	early, err := r.c.CrashInBoot(ctx, id, f.Percent, 100*(f.Percent%2))
	r.logf("%s crashed during boot: %t (%v)", id, early, err)
	return nil
}

// copyDisk makes the backup that a fault restores later.
func (r *run) copyDisk(_ context.Context, i int) error {
	id := r.plan.Faults[i].Nodes[0]
	n := r.c.Node(id)
	if n == nil {
		// A snapshot taken after a graceful shutdown resumes with the same incarnation. Only peers
		// can detect the rollback, and a network partition may prevent that.
		return nil
	}
	r.logf("back up %s", id)
	epoch, _ := n.GCEpochs()
	b := backup{at: r.elapsed(), disk: r.c.Snapshot(id), epoch: epoch}
	for _, m := range n.Cluster().Info().Members {
		b.members = append(b.members, m.ID)
	}
	r.nemesis.backups[i] = b
	return nil
}

// maxRollback limits how far a disk is rolled back. A disk from before garbage collection would
// bring deleted values back. A damaged WAL counts as a rollback too, because damage at its end
// cannot be told from a torn write, and is discarded.
const maxRollback = minSettleAfter / 2

// canRollBack reports whether a disk can safely be rolled back by the given time. Skew counts
// toward the limit, because a clock that jumps forward ages all keys at once.
func (r *run) canRollBack(by time.Duration) bool { return by+r.plan.Skew() <= maxRollback }

// stale reports whether a node would quarantine a backup. Package mistakes covers that case.
func (r *run) stale(b backup) bool {
	return slices.ContainsFunc(r.memberIDs(), func(id string) bool {
		_, oldest := r.c.Node(id).GCEpochs()
		return b.epoch < oldest
	})
}

// knowsMember reports whether others contains a current member besides id. A disk that knows no
// current member cannot find the cluster.
func (r *run) knowsMember(id string, others []string) bool {
	return slices.ContainsFunc(others, func(o string) bool { return o != id && slices.Contains(r.memberIDs(), o) })
}

// loseReplica injects a fault that destroys a node's data. It first pauses the clients and lets the
// cluster converge, because an acknowledged write may otherwise be left on only one disk.
func (r *run) loseReplica(ctx context.Context, f plan.Fault, i int) error {
	resume, err := r.endFaultsAndPauseClients(ctx)
	if err != nil {
		return err
	}
	defer resume()
	if err := r.convergeAndSync(ctx); err != nil {
		return err
	}
	r.noteFault(f) // The cluster has converged since the fault began.
	if destroysNode(f) {
		return r.destroyNode(ctx, i)
	}
	if r.members.lost[f.Nodes[0]] {
		r.logf("skip fault: %s is already lost", f.Nodes[0])
		return nil
	}
	if b := r.nemesis.backups[i]; f.Kind == plan.OldDisk && (b.disk == nil || !r.canRollBack(r.elapsed()-b.at) || !r.knowsMember(f.Nodes[0], b.members) || r.stale(b)) {
		r.logf("skip fault: %s has no recent backup", f.Nodes[0])
		return nil
	}
	if f.Kind == plan.FlipLogs && (!r.canRollBack(r.elapsed()) || !r.knowsMember(f.Nodes[0], r.plannedNodes()[:r.plan.Nodes])) {
		r.logf("skip fault: damaging the WAL of %s could roll it back too far", f.Nodes[0])
		return nil
	}
	r.logf("begin %s", f)
	r.countFault(i)
	r.nemesis.active[i] = true
	id := f.Nodes[0]
	r.noteReplacedDisk(id)
	if f.Kind == plan.FlipLogs && f.Percent%2 == 0 {
		if err := r.c.Stop(ctx, id); err != nil {
			return err
		}
	} else if err := r.crash(ctx, 0, id); err != nil {
		return err
	}
	switch f.Kind {
	case plan.Wipe:
		r.c.Wipe(id)
	case plan.OldDisk:
		b := r.nemesis.backups[i]
		r.logf("restore %s from its backup at %v", id, b.at)
		r.c.Restore(id, b.disk)
	case plan.FlipTables, plan.FlipLogs:
		suffix := map[plan.Kind]string{plan.FlipTables: ".sst", plan.FlipLogs: ".log"}[f.Kind]
		n, err := r.c.FlipBits(id, suffix)
		r.logf("flipped %d bits on %s", n, id)
		r.nemesis.damaged[id] = true
		return err
	}
	return nil
}

// applyHang blocks or slows the disk of a running node. A stopped node could not boot on such a disk.
func (r *run) applyHang(id string) {
	hang, syncTime := sim.NoHang, time.Duration(0)
	for i, f := range r.plan.Faults {
		switch {
		case !r.nemesis.active[i] || !slices.Contains(f.Nodes, id) || r.c.Node(id) == nil:
		case f.Kind == plan.HangWrites || f.Kind == plan.HangAll:
			hang = sim.HangWrites
		case f.Kind == plan.SlowDisk:
			syncTime = time.Duration(f.Percent) * time.Millisecond
		}
	}
	r.c.HangDisk(id, hang)
	r.c.SlowDisk(id, syncTime)
}

// endBlockingFaults ends the faults on which an administrative call may be blocked.
func (r *run) endBlockingFaults() {
	for i := range r.nemesis.active {
		if slices.Contains(plan.HangKinds(), r.plan.Faults[i].Kind) {
			delete(r.nemesis.active, i)
			r.applyFaults()
		}
	}
	r.c.Resume(r.existingNodes()...)
}

func (r *run) applyDisk(id string) {
	fault := sim.Healthy
	switch {
	case r.hasFault(id, plan.NoSpace):
		fault = sim.NoSpace
	case r.hasFault(id, plan.SyncError):
		fault = sim.FailSync
	case r.hasFault(id, plan.ReadError, plan.HangAll):
		fault = sim.FailRead
	}
	r.c.FailDisk(id, fault)
	r.applyHang(id)
	if r.plan.Has(plan.DiskFull, plan.NoSpace) {
		free := int64(ampleBytes)
		if r.hasFault(id, plan.DiskFull) {
			free = scarceBytes
		}
		r.c.SetFree(id, free)
	}
}
