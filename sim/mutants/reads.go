package mutants

import (
	"dynamo/sim/history"
	"dynamo/sim/mirror"
	"dynamo/sim/oracle"
)

// marksAndLimits returns a mutant for each rule about the marks of strict reads, and about raised time limits.
func marksAndLimits() []Mutant {
	const tracker = "node/replication/horizon.Tracker."
	return []Mutant{
		drilled("strict-reads-beside-full-disks", "strict-read-trusts-full-disks", "a read with sloppy=false ends with primaries that have refused a write", history.NotLost,
			before("node/replication/coordinator/internal/plan.Plan.DistrustsFullDisks", "", "if !p.Sloppy { return false }")),
		drilled("strict-reads-beside-full-disks", "snapshot-is-unmarked", "the snapshot of a watch loses the mark of its pages", history.NotLost,
			before("node/services/feed.Stream.Run", "Ready", `ready.Inexact = ""`)),
		drilled("undo-beside-full-disks", "revert-is-unmarked", "a revert loses the mark of its read", history.NotLost,
			before(coordinator+"Snapshot.Inexact", "", `return ""`)),
		drilled("raised-limits-refuse-retry", "horizon-is-the-setting", "a raised settle_after takes effect at once", oracle.ExactlyOnce,
			before(tracker+"Horizon", "", "return t.opts.SettleAfter")),
		drilled("raised-limits-refuse-undo", "raise-is-forgotten", "the horizon jumps when all nodes have raised settle_after", oracle.ExactlyOnce,
			before(tracker+"reportLimits", "ReportRetention", "report.RemovedBeforeMs = 0")),
		drilled("raised-limits-on-some-nodes", "only-own-limit-counts", "the horizon ignores the members that still run with a shorter settle_after", mirror.Promise,
			before(tracker+"limits", "Store", "l.shortest, l.reported = t.opts.SettleAfter, t.opts.SettleAfter")),
		drilled("raised-limits-reset-watch", "cursor-ignores-horizon", "a cursor is valid for today's context_lifetime", mirror.Promise,
			before("node/services/feed.Stream.checkHorizon", "", "return nil")),
	}
}
