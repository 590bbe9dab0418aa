package mutants

import "dynamo/sim/oracle"

// membershipCommands returns a mutant for each rule of removing members and cancelling changes.
func membershipCommands() []Mutant {
	const (
		reversible   = "an unfinished membership change can be cancelled"
		cured        = "a new node or disk cures a full disk"
		proportional = "costs follow the work"
		yields       = "transfers yield to requests"

		copyAllTrees = "gained, err = c.opts.Votes.BeginCopy(v, func(store.TreeID) bool { return true })"
	)
	return []Mutant{
		drilled("remove-running-node", "running-node-removed", "remove accepts a running owner", lost,
			never("node/replication/membership.survey.checkRemoval", "lost")),
		drilled("remove-running-node", "only-own-probe", "a node counts as lost although other members reach it", lost,
			never("node/replication/membership.Mover.survey", "Reached")),
		drilled("remove-last-copy", "last-copy-removed", "remove leaves no copy without --accept-data-loss", lost,
			never("node/replication/membership.survey.checkRemoval", "LostPartitions")),
		drilled("remove-last-copy", "new-owners-counted", "replicas that are being filled count as copies", lost,
			before("node/replication/membership.survey.copiesLeft", "complete", "q.Owners = v.Owners(p, ks)")),
		drilled("remove-beside-new-disks", "empty-disk-counted", "a new disk counts as a copy before it is filled", lost,
			never("node/replication/membership.survey.complete", "ContainsFunc#1")),
		drilled("cancel-replace", "half-cancelled", "the old node still leaves after its replacement was cancelled", reversible,
			never("node/cluster.change.cancelJoin", "Leaving#1")),
		drilled("cancel-replace", "cancel-toggles", "a second cancel resumes the join", reversible,
			never("node/cluster.Member.joiner", "Cancelled")),
		drilled("cancel-join-beside-failure", "join-beside-failure", "a new node gets partitions while a member is down", reversible,
			never("node/replication/membership.Mover.readyJoiners", "allRunning")),
		drilled("full-disks-are-replaced", "full-owner-blocks-move", "a move waits for a full owner that stays", cured,
			before("node/replication/repair.mustBeFilled", "", "return true")),
		drilled("full-disk-joins", "full-new-owner-counts", "a move ends although a new owner has refused its data", lost,
			before("node/replication/repair.mustBeFilled", "", "return false")),
		drilled("full-disk-delays-lower-n", "full-owner-passes-resize", "N falls although a remaining owner lacks writes", lost,
			never("node/replication/repair.mustBeFilled", "Resizing")),
		drilled("full-disks-are-replaced", "full-disk-needs-receipts", "a move waits until a full owner has copied receipts", cured,
			after("node/replication/repair.voteCopier.copyMovingReceipts", "BeginCopy", copyAllTrees)),
		drilled("staying-owners-fetch-no-receipts", "all-owners-fetch-receipts", "a move sends receipts to the owners that stay", proportional,
			after("node/replication/repair.voteCopier.copyMovingReceipts", "BeginCopy", copyAllTrees)),
		drilled("missed-receipts-outlast-moves", "receipts-from-one-owner", "a new owner copies the receipts of only one member", oracle.ExactlyOnce,
			before("node/replication/repair.voteCopier.copyMovingReceipts", "", "sources = sources[:1]")),
		drilled("receipt-arrives-during-move", "receipts-copied-early", "a new owner copies receipts while writes with the old ring are running", oracle.ExactlyOnce,
			before("node/replication/repair.voteCopier.awaitEarlierWrites", "", "return nil")),
		drilled("new-node-yields-to-clients", "new-node-ignores-clients", "a new node fetches at the full rate from busy members", yields,
			before("node/replication/repair.Throttle.observeOthers", "", "return")),
		drilled("vote-cleanup-yields-to-clients", "vote-cleanup-unthrottled", "the votes of a whole move are removed at once", yields,
			before(coordinator+"Coordinator.throttleRounds", "", "return")),
		drilled("full-disk-fills-new-disk", "full-source-blocks-refill", "a refill waits until its source has space", cured,
			never("node/replication/repair.Repairer.exchangeOneWay", "hasBacklog"),
			// A node with a new disk has just started, which is a second reason to fetch.
			never("node/replication/repair.Repairer.exchangeOneWay", "HasSwept")),
		drilled("full-disk-is-freed-in-move", "full-disk-releases-late", "a full node deletes nothing while the next move runs", cured,
			never("node/replication/repair.Repairer.antiEntropyPass", "ShortOfSpace#2")),
		drilled("full-disks-lack-a-write", "released-below-quorum", "a replica is deleted although most owners have refused it", lost,
			before("node/replication/repair.maxLackingOwners", "", "return ks.N")),
		drilled("reuse-id", "reused-id-trusted", "an empty node that reuses an ID skips recovery", strict,
			before("node/replication/repair.Repairer.recover", "Add", "return"),
			never("node/replication/repair.Repairer.loadRefill", "Trees")),
	}
}
