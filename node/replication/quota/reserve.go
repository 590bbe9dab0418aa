package quota

// Anybody who can sign up gets a signed token, so the last part of each disk is reserved for the cluster's own tokens,
// and for the trash:
//
//	free space, with the default watermark  a write with a signed token
//	--------------------------------------  ----------------------------------------------------------
//	below 25 % or 5 GiB, whichever is less  is refused if it makes its value larger
//	below 15 % or 3 GiB                     is refused unless it deletes, because history takes space too
//	below 5 % or 1 GiB                      meets a full disk, like any other
//
// A user chooses the keys, and so the nodes that store them. Each node therefore reports its shortage in the cluster
// metadata, and a write depends on all reachable primaries of its key.

import (
	"context"
	"log/slog"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/storage/store"
)

const (
	// The reserve lies above the watermark. It is reserveFactor times that, and at most 1/reserveShare of the disk.
	reserveFactor = 4
	reserveShare  = 5
	// A report is lowered only when a further 1/marginShare of the reserve is free, so that it does not change with
	// each compaction.
	marginShare    = 16
	reportInterval = time.Second
)

// ShortageOf returns the shortage of a disk. A full one has none: it refuses writes by itself, and the other replicas
// go on without it.
func ShortageOf(s store.SpaceStats) cluster.Shortage { return shortageWithout(s, 0) }

func reserveOf(s store.SpaceStats) int64 { return min(reserveFactor*s.Watermark, s.Total/reserveShare) }

// shortageWithout is like ShortageOf, for a disk that has some bytes less.
func shortageWithout(s store.SpaceStats, bytes int64) cluster.Shortage {
	switch left := s.Free - s.Written - s.Watermark - bytes; {
	case !s.Guarded || s.Full || left >= reserveOf(s):
		return cluster.NoShortage
	case left >= reserveOf(s)/2:
		return cluster.NoGrowth
	}
	return cluster.OnlyDeletes
}

// nextReport returns the report that follows last.
func nextReport(last cluster.Shortage, s store.SpaceStats) cluster.Shortage {
	return max(ShortageOf(s), min(last, shortageWithout(s, reserveOf(s)/marginShare)))
}

// Reporter keeps a node's shortage up to date in the cluster metadata. All fields are required.
type Reporter struct {
	Self  string
	State *cluster.State
	Space func() store.SpaceStats
	// HasIssuers reports whether the node accepts signed tokens.
	HasIssuers func() bool
	Logger     *slog.Logger
}

// Run reports until ctx ends.
func (r Reporter) Run(ctx context.Context, j *jobs.Job) {
	for jobs.Pause(ctx, reportInterval) {
		last, next := r.State.View().Shortage(r.Self), cluster.NoShortage
		if r.HasIssuers() {
			next = nextReport(last, r.Space())
		}
		if next == last {
			continue
		}
		j.Work(func() {
			if err := r.State.ReportShortage(ctx, next); err != nil && ctx.Err() == nil {
				r.Logger.Warn("failed to report the free disk space", "err", err)
			}
		})
	}
}
