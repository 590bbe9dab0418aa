// Package mistakes simulates operators' mistakes with disks, cluster files and commands, in random
// combinations and under load. A simulated operator then follows the nodes' messages. A run checks:
//
//   - The store never destroys the last copy of an acknowledged write.
//   - No acknowledged write is lost with a disk that "can-stop --wipe" has called safe to erase.
//   - No value crosses from one cluster into another.
//   - Collected deletes stay deleted, unless no disk that saw the collection is left.
//   - Members change only by command.
//   - A cluster that has most of the machines is never quarantined as foreign.
//   - A message that advises to set a database aside says that data may be lost.
//   - The operator reaches a healthy cluster without accepting data loss.
package mistakes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/config"
	"dynamo/sim"
)

const (
	// Plans drop and purge the keyspace orders, but never notes.
	notes, orders = "notes", "orders"

	spares      = 2
	settleAfter = 8 * time.Second
	dataDir     = "/data"
)

// Options are the environment of a run, which must be on virtual time.
type Options struct {
	Logger *slog.Logger
	Now    func() time.Time
}

// Report is the result of a run.
type Report struct {
	Violations []string
	// Log lists the steps and the operator's actions.
	Log []string
	// Verified counts the acknowledged writes that were found at the end, and Excused those that
	// were purged, or whose last copy was on a disk that was taken out or set aside.
	Verified, Excused int
	// Actions counts the operator's interventions.
	Actions int
	// Replaced counts the disks that were erased because can-stop agreed.
	Replaced int
}

type run struct {
	Report
	ctx      context.Context
	opts     Options
	plan     Plan
	rand     *rand.Rand
	began    time.Time
	c        *sim.Cluster
	template *config.Cluster
	machines []*machine
	// snapshots and foreign hold disks by machine.
	snapshots []map[string]*image
	foreign   map[string]*image
	ledger    ledger
	// commanded are the nodes that were named in a membership command.
	commanded map[string]bool
	// restored is set after the first declared restore.
	restored bool
}

// Run plays a plan, lets the operator repair the cluster, and checks the invariants.
func Run(ctx context.Context, p Plan, o Options) Report {
	r := &run{ctx: ctx, opts: o, plan: p, rand: rand.New(rand.NewPCG(p.Seed, 1)), began: o.Now(), commanded: make(map[string]bool)}
	r.createMachines()
	if slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Kind == Foreign }) {
		r.runForeignCluster()
	}
	r.bootstrap(mainCluster)
	r.snapshot(false)
	for _, s := range p.Steps {
		r.logf("%v", s)
		r.step(s)
		r.load(s.Pause)
	}
	if members := r.operate(); members != nil {
		r.verify(members)
	}
	if p.Unattended && r.Actions > 0 {
		r.violatef("the cluster needed an operator")
	}
	r.check(r.c.Close(ctx))
	return r.Report
}

// bootstrap starts a new cluster and writes to it.
func (r *run) bootstrap(cluster clusterTag) {
	founders := r.machines[:r.plan.Nodes]
	for _, m := range founders {
		m.disk = &disk{cluster: cluster}
		r.start(m)
	}
	r.sleep(3 * time.Second)
	for i := range 12 {
		if !r.write(founders[i%len(founders)], 0) {
			r.check(errors.New("a write to the new cluster failed"))
		}
	}
	r.sleep(1500 * time.Millisecond)
}

// runForeignCluster produces the disks of another cluster that has the same cluster file and has
// purged a keyspace.
func (r *run) runForeignCluster() {
	r.bootstrap(foreignCluster)
	r.check(r.c.Node(name(0)).Keyspaces().PurgeKeyspace(r.ctx, orders, 0))
	r.foreign = make(map[string]*image)
	for _, m := range r.machines[:r.plan.Nodes] {
		r.stop(m)
		r.foreign[m.name] = r.copyDisk(m)
		r.c.Wipe(m.name)
	}
	for _, w := range r.ledger.writes {
		w.acknowledged = false
	}
}

// load writes through random running nodes for a while.
func (r *run) load(d time.Duration) {
	for end := r.opts.Now().Add(d); r.opts.Now().Before(end) && r.ctx.Err() == nil; r.sleep(250 * time.Millisecond) {
		if running := r.running(); len(running) > 0 {
			r.write(pick(r.rand, running...), r.rand.IntN(2))
		}
	}
}

// sleep lets time pass, and then restarts the nodes that have asked for it.
func (r *run) sleep(d time.Duration) {
	jobs.Pause(r.ctx, d)
	for _, m := range r.running() {
		if m.fatal.Load() != nil {
			r.stop(m)
			r.start(m)
		}
	}
}

func (r *run) logf(format string, args ...any) {
	line := fmt.Sprintf("%6.2fs ", r.opts.Now().Sub(r.began).Seconds()) + fmt.Sprintf(format, args...)
	r.Log = append(r.Log, line)
	r.opts.Logger.Info(line)
}

func (r *run) violatef(format string, args ...any) {
	r.Violations = append(r.Violations, fmt.Sprintf(format, args...))
}

func (r *run) check(err error) {
	if err != nil {
		r.violatef("unexpected error: %v", err)
	}
}
