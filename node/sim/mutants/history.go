package mutants

import "dynamo/node/sim/oracle"

// replicatedHistory returns a mutant for each rule that keeps history and resolver versions through
// new disks and membership changes.
func replicatedHistory() []Mutant {
	const kept = oracle.ExactlyOnce
	return []Mutant{
		guarded("first-object-has-no-gap", "a new disk or owner fetches no history", kept,
			before("node/replica.openGap", "", "if before.IsZero() { return }")),
		guarded("lww-has-no-gaps", "the history of lww is not fetched", kept,
			never("node/replica.liveHistory", "logsReplaced")),
		guarded("gaps-in-memory", "a restart forgets the open gaps", kept,
			before("node/store.Store.openGaps", "DecodeGapKey", "return false, nil")),
		guarded("gap-closes-unanswered", "a gap closes although a member that is down may have its versions", kept,
			instead("node/repair.gapSearch.fillPage", "append#1", "_ = node")),
		guarded("history-only-from-owners", "the logs of fallbacks are not searched", kept,
			after("node/repair.gapSearch.sources", "PreferenceList", "holders = v.Owners(s.tree.Partition, s.keyspace)")),
		guarded("synced-before-history", "a node is synced while it fetches history", kept,
			never("node/health.WaitsFor", "FetchingHistory")),
		guarded("retired-before-history", "a ring is retired while the new owners fetch history", kept,
			instead("node/membership.Mover.retireIfDone", "awaitBacklogs#1", "")),
		guarded("removed-before-history", "a leaving node is removed while its last hints have open gaps", kept,
			instead("node/membership.Mover.step", "awaitBacklogs#1", "")),
		guarded("lost-log-stays-empty", "a lost version log opens no gaps", kept,
			before("node/repair.Repairer.reopenTree", "", "return nil")),
		guarded("synced-before-receipts", "a node is synced while it copies receipts", kept,
			before("node/internal/model/backlog.Backlog.FillingFrom", "", "return nil")),
		guarded("only-active-modules", "a new disk fetches only the active resolver versions", kept,
			before("node/versions.Resolvers.missingVersions", "", "return nil")),
		guarded("synced-before-modules", "a node is synced while it fetches resolver versions", kept,
			never("node/health.WaitsFor", "FetchingModules")),
		guarded("removed-before-modules", "a node leaves while the others fetch resolver versions", kept,
			never("node/membership.Mover.awaitBacklogs", "MissingModules")),
	}
}
