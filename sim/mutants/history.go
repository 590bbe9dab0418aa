package mutants

import "dynamo/sim/oracle"

// replicatedHistory returns a mutant for each rule that keeps history and resolver versions through
// new disks and membership changes.
func replicatedHistory() []Mutant {
	const kept = oracle.ExactlyOnce
	return []Mutant{
		drilled("history-outlives-disks", "first-object-has-no-gap", "a new disk or owner fetches no history", kept,
			before("node/replication/replica.openGap", "", "if before.IsZero() { return }")),
		drilled("history-outlives-disks-lww", "lww-has-no-gaps", "the history of lww is not fetched", kept,
			never("node/replication/replica.liveHistory", "logsReplaced")),
		drilled("gaps-outlive-crashes", "gaps-in-memory", "a restart forgets the open gaps", kept,
			before("node/storage/store.Store.openGaps", "DecodeGapKey", "return false, nil")),
		drilled("gap-waits-for-source", "gap-closes-unanswered", "a gap closes although a member that is down may have its versions", kept,
			instead("node/replication/repair.gapSearch.fillPage", "append#1", "_ = node")),
		drilled("fallback-leaves-with-history", "history-only-from-owners", "the logs of fallbacks are not searched", kept,
			after("node/replication/repair.gapSearch.sources", "PreferenceList", "holders = v.Owners(s.tree.Partition, s.keyspace)")),
		drilled("history-outlives-disks", "synced-before-history", "a node is synced while it fetches history", kept,
			never("node/cluster/reporting.WaitsFor", "FetchingHistory")),
		drilled("history-outlives-owners", "retired-before-history", "a ring is retired while the new owners fetch history", kept,
			instead("node/replication/membership.Mover.retireIfDone", "awaitBacklogs#1", "")),
		drilled("fallback-leaves-with-history", "removed-before-history", "a leaving node is removed while its last hints have open gaps", kept,
			instead("node/replication/membership.Mover.step", "awaitBacklogs#1", "")),
		drilled("lost-log-is-refilled", "lost-log-stays-empty", "a lost version log opens no gaps", kept,
			before("node/replication/repair.Repairer.reopenTree", "", "return nil")),
		drilled("receipts-outlive-disks", "synced-before-receipts", "a node is synced while it copies receipts", kept,
			before("node/model/backlog.Backlog.FillingFrom", "", "return nil")),
		drilled("modules-outlive-disks", "only-active-modules", "a new disk fetches only the active resolver versions", kept,
			before("node/services/resolvers.Resolvers.missingVersions", "", "return nil")),
		drilled("modules-outlive-disks", "synced-before-modules", "a node is synced while it fetches resolver versions", kept,
			never("node/cluster/reporting.WaitsFor", "FetchingModules")),
		drilled("leave-waits-for-modules", "removed-before-modules", "a node leaves while the others fetch resolver versions", kept,
			never("node/replication/membership.Mover.awaitBacklogs", "MissingModules")),
	}
}
