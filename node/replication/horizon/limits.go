package horizon

// History is removed under the settle_after of its day, so a longer limit brings nothing back. Each node therefore
// reports its limit in the metadata, together with the shortest one among the members. When that shortest limit
// rises, the node also reports the time up to which history may be gone. The horizon then grows from there.
//
// Example: the limit is 1 h, and the operator raises it to 5 h, one node after the other. The horizon stays 1 h while
// any node runs with the old limit, because that node still collects garbage for all. The last one restarts at 12:00.
// All nodes then report that history before 11:00 may be gone, and the horizon reaches 5 h at 16:00.
//
// Metadata from before release 0.8 has no reports. Until all members have one, the earlier limit is inferred from the
// garbage collection epochs; see cluster.View.InferSettleAfter.

import (
	"context"
	"time"

	"dynamo/node/cluster"
)

// limits is what one view of the metadata says about the removal of history by age.
type limits struct {
	view *cluster.View
	// own is this node's report, if hasOwn is set.
	own    cluster.Retention
	hasOwn bool
	// shortest is the shortest limit with which a member runs now. reported is the shortest that one has reported,
	// which is less until it has noticed a rise.
	shortest, reported time.Duration
	// removedBeforeMs has the times of all reports.
	removedBeforeMs []int64
	// allReport is cluster.Retention.AllReport of any node. othersReport means that all other members have a report.
	allReport, othersReport bool
}

// limits evaluates the reports, once for each view.
func (t *Tracker) limits() *limits {
	v := t.opts.Members.View()
	if l := t.cachedLimits.Load(); l != nil && l.view == v {
		return l
	}
	reports := v.Retentions()
	l := &limits{view: v, shortest: t.opts.SettleAfter, reported: t.opts.SettleAfter, othersReport: true}
	l.own, l.hasOwn = reports[t.opts.Self]
	for _, r := range reports {
		l.allReport = l.allReport || r.AllReport
		if r.RemovedBeforeMs != 0 {
			l.removedBeforeMs = append(l.removedBeforeMs, r.RemovedBeforeMs)
		}
	}
	if l.hasOwn {
		l.reported = min(l.reported, l.own.Shortest)
	}
	for _, id := range cluster.IDs(v.Holders()) {
		switch r, ok := reports[id]; {
		case id == t.opts.Self:
		case ok:
			l.shortest = min(l.shortest, r.SettleAfter)
			l.reported = min(l.reported, r.Shortest)
		default:
			l.othersReport = false
		}
	}
	if mayHaveOlderRelease := !l.allReport && !(l.hasOwn && l.othersReport); mayHaveOlderRelease {
		// What has been inferred once stays. Later epochs may come from an upgraded node, under its own limit.
		l.shortest = min(l.shortest, l.reported)
		if l.reported == t.opts.SettleAfter {
			l.shortest = min(l.shortest, v.InferSettleAfter(t.opts.SettleAfter))
		}
	}
	t.cachedLimits.Store(l)
	return l
}

// Horizon returns the age up to which no node has removed a tombstone, a receipt or a logged version for being old.
// That is settle_after, unless some member runs or has recently run with a shorter one.
func (t *Tracker) Horizon() time.Duration {
	l := t.limits()
	horizon := min(l.shortest, l.reported)
	for _, timeMs := range l.removedBeforeMs {
		if age, ok := t.ageOf(timeMs); ok {
			horizon = min(horizon, age)
		}
	}
	return horizon
}

// reportLimits brings this node's report up to date.
func (t *Tracker) reportLimits(ctx context.Context) error {
	l := t.limits()
	report := l.own
	report.SettleAfter = t.opts.SettleAfter
	report.Shortest = l.shortest
	// One node's word suffices, which spares the others a second report.
	report.AllReport = report.AllReport || (l.othersReport && !l.allReport)
	if l.hasOwn && report.Shortest > l.own.Shortest {
		report.RemovedBeforeMs = t.opts.ClusterNow().Add(-t.Horizon()).UnixMilli()
	}
	if l.hasOwn && report == l.own {
		return nil
	}
	return t.opts.Members.ReportRetention(ctx, report)
}
