package mutants

import (
	"dynamo/node/sim/history"
	"dynamo/node/sim/oracle"
)

// contexts returns a mutant for each rule of purges, and of writes whose base may be unknown.
func contexts() []Mutant {
	return []Mutant{
		guarded("purge-without-tombstone", "a purge leaves only markers", history.NoResurrection,
			before("node/coordinator.Coordinator.deleteErased", "", "return nil")),
		guarded("purge-is-an-expiry", "a context from before a purge is not recognized", history.NoResurrection,
			before("node/internal/merging/replay.Replayer.precedesPurge", "", "return false")),
		guarded("purge-missed-by-new-disk", "a primary without the key stores a write unchecked", history.NoResurrection,
			before("node/coordinator.write.requiredVersions", "Heads", "return causal.Basis{}"),
			before("node/coordinator.write.mayOutliveFirstAttempt", "HasValue", "return false")),
		guarded("purge-keeps-tables", "the tables of a purged key are not compacted", history.NoResurrection,
			before("node/store.purgeEraser.compact", "", "return nil")),
		guarded("purge-does-not-warn", "a purge names no unreachable members", history.NoResurrection,
			never("node/api.Server.purgeKey", "Reachable")),
		guarded("missing-key-has-no-context", "a key that was never written has no context", history.NotLost,
			before("node/coordinator.Coordinator.encodeToken", "", `if !t.Exact() && t.Seen.IsZero() { return "" }`)),
		guarded("rules-need-a-check", "unchecked rules do not switch ancestors on", oracle.ExactlyOnce,
			before("node/versions.Resolvers.needsAncestors", "", "return check.ThreeWay")),
		guarded("unverified-unmarked", "merges by an unchecked resolver are not marked", oracle.ExactlyOnce,
			before("node/conflict.Merger.Merge", "", "p.Lawful = true")),
		guarded("blind-merge-unmarked", "reads that merge puts without a context are not marked", oracle.ExactlyOnce,
			before("node/internal/merging/replay.Replayer.mergeBlind", "", "return r.mergeTwoWay(s, w)")),
		guarded("lost-context-replaces", "a context whose versions no node has replaces the value", oracle.ExactlyOnce,
			before("node/internal/merging/replay.Planner.checkHeadsExist", "", "return nil")),
	}
}
