// Package horizon tracks how far back the cluster remembers the writes of each keyspace.
//
// The horizon follows from what was removed. It is settle_after, unless a member runs or has run with a shorter one
// (limits.go), or some node has removed log entries or receipts earlier for lack of space. A node
// cannot tell that from its own disk: it may have missed the write, or have been filled after the others removed the
// receipt. So each node reports its losses in the cluster metadata, and the newest loss sets the horizon for all.
//
// A backup has no version log, and can lack receipts, so the horizon of a restored keyspace begins at its restore point.
//
// Invariant: a loss of receipts is reported before they are removed, because a retry inside the horizon that finds no
// receipt is applied. A loss of log entries may be reported later, because a merge notices a missing entry by itself.
package horizon

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// reportInterval is how often the version log is checked for new losses, and the metadata for new limits.
const reportInterval = 5 * time.Second

// restoreMargin is how long after a restore point a first attempt may still be in the backup. It allows for the rounding
// of the retry's age, for its time in transit, and for the clocks of two clusters. It does not grow with the age, or a
// restore of yesterday's backup would refuse a quarter of an hour of jobs that the backup cannot have.
const restoreMargin = 5 * time.Second

// Options configure a Tracker. All fields are required.
type Options struct {
	Self        string
	SettleAfter time.Duration
	Members     Members
	Store       Store
	ClusterNow  func() time.Time
	Logger      *slog.Logger
}

// Members is the node's view of the cluster.
type Members interface {
	View() *cluster.View
	Responding(id string) bool
	ReportTrimmed(ctx context.Context, changes cluster.Trimmed) error
	ReportRetention(ctx context.Context, report cluster.Retention) error
}

// Store describes the node's version log and receipts.
type Store interface {
	HistoryStats() store.HistoryStats
	MinReceiptAge() time.Duration
}

// Tracker computes the horizons. It is safe for concurrent use.
type Tracker struct {
	opts Options
	// reporting is a lock that keeps the report of an older loss from replacing that of a newer one. It is a
	// channel because it is held while messages are sent.
	reporting    chan struct{}
	cachedLimits atomic.Pointer[limits]
	// samples has the latest totals of written history, oldest first. Only Run replaces it.
	samples atomic.Pointer[[]sample]
}

// New returns a Tracker. The caller must also start Run.
func New(o Options) *Tracker { return &Tracker{opts: o, reporting: make(chan struct{}, 1)} }

// Absent returns the unreachable members that may store data.
func (t *Tracker) Absent() []string {
	return slices.DeleteFunc(cluster.IDs(t.opts.Members.View().Holders()), t.opts.Members.Responding)
}

// loss describes the newest history that a keyspace has lost.
type loss struct {
	node string
	age  time.Duration
}

// losses returns the newest loss of each keyspace that has one.
func (t *Tracker) losses() map[uint64]loss {
	newest := make(map[uint64]loss)
	add := func(node string, ages map[uint64]time.Duration) {
		for keyspace, age := range ages {
			if known, ok := newest[keyspace]; !ok || age < known.age {
				newest[keyspace] = loss{node, age}
			}
		}
	}
	add(t.opts.Self, t.opts.Store.HistoryStats().Lost)
	reports := t.opts.Members.View().Trimmed()
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		add(node, t.ages(reports[node]))
	}
	return newest
}

// ages converts the times of a report.
func (t *Tracker) ages(report cluster.Trimmed) map[uint64]time.Duration {
	ages := make(map[uint64]time.Duration)
	for keyspace, timeMs := range report {
		if age, ok := t.ageOf(timeMs); ok {
			ages[keyspace] = age
		}
	}
	return ages
}

// ageOf returns the age of a reported time. It reports false for one from a clock that was far ahead, which would
// shorten the horizon until that time has come.
func (t *Tracker) ageOf(timeMs int64) (_ time.Duration, ok bool) {
	age := t.opts.ClusterNow().Sub(time.UnixMilli(timeMs))
	return max(age, 0), age > -t.opts.SettleAfter
}

// Keyspaces returns the horizons of all keyspaces.
func (t *Tracker) Keyspaces() []schema.KeyspaceHorizon {
	var all []schema.KeyspaceHorizon
	horizon, losses := t.Horizon(), t.losses()
	if horizon < t.opts.SettleAfter {
		horizon = horizon.Truncate(time.Second)
	}
	for _, ks := range t.opts.Members.View().Keyspaces() {
		h := schema.KeyspaceHorizon{Keyspace: ks.Name, Seconds: horizon.Seconds()}
		if l, ok := losses[ks.ID()]; ok && l.age < horizon {
			h.Seconds = l.age.Truncate(time.Second).Seconds()
			h.ShortenedBy = l.node
		}
		if age, ok := t.restorePointAge(ks); ok {
			h.Seconds = min(h.Seconds, age.Truncate(time.Second).Seconds())
		}
		all = append(all, h)
	}
	return all
}

// restorePointAge reports false for a keyspace that has not been restored.
func (t *Tracker) restorePointAge(ks cluster.Keyspace) (_ time.Duration, ok bool) {
	timeMs := t.opts.Members.View().RestorePointMs(ks)
	if timeMs == 0 {
		return 0, false
	}
	return t.ageOf(timeMs)
}

// Covers reports whether a write from that long ago still has its receipt, if it was stored.
func (t *Tracker) Covers(keyspace uint64, age time.Duration) bool {
	ks, _ := t.opts.Members.View().KeyspaceByID(keyspace)
	if pointAge, ok := t.restorePointAge(ks); ok && age+restoreMargin > pointAge {
		return false
	}
	// Clients round the age down to seconds. One percent allows for the duration of the request, and for the clocks.
	age += time.Second + age/100
	if age > t.opts.SettleAfter {
		return false
	}
	if age <= t.opts.Store.MinReceiptAge() {
		return true
	}
	l, ok := t.losses()[keyspace]
	return age <= t.Horizon() && (!ok || age < l.age)
}

// ReportReceiptLoss tells the members that this node is about to remove receipts of that age and older.
func (t *Tracker) ReportReceiptLoss(ctx context.Context, keyspaces []uint64, age time.Duration) error {
	lost := make(map[uint64]time.Duration)
	for _, keyspace := range keyspaces {
		lost[keyspace] = age
	}
	return t.report(ctx, lost, 0)
}

// Run reports this node's limits and the losses of its version log until ctx is done. It also measures the rate of writes.
func (t *Tracker) Run(ctx context.Context, j *jobs.Job) {
	for running := true; running; running = jobs.Pause(ctx, reportInterval) {
		j.Work(func() {
			t.addSample()
			if err := t.reportLimits(ctx); err != nil {
				t.opts.Logger.Debug("failed to report the retention of history", "err", err)
			}
			// A full log loses entries all the time, and each report changes the metadata of all nodes.
			minAdvance := t.opts.Store.MinReceiptAge()
			if err := t.report(ctx, t.opts.Store.HistoryStats().Lost, minAdvance); err != nil {
				t.opts.Logger.Debug("failed to report trimmed history", "err", err)
			}
		})
	}
}

// report publishes the losses that are more than minAdvance newer than those that this node has reported.
func (t *Tracker) report(ctx context.Context, lost map[uint64]time.Duration, minAdvance time.Duration) error {
	if len(lost) == 0 {
		return nil
	}
	t.reporting <- struct{}{}
	defer func() { <-t.reporting }()
	v := t.opts.Members.View()
	reported := t.ages(v.Trimmed()[t.opts.Self])
	changes := make(cluster.Trimmed)
	for keyspace, age := range lost {
		_, stored := v.StoredByID(keyspace)
		if reportedAge, ok := reported[keyspace]; stored && (!ok || reportedAge-age > minAdvance) {
			changes[keyspace] = t.opts.ClusterNow().Add(-age).UnixMilli()
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return t.opts.Members.ReportTrimmed(ctx, changes)
}
