package mutants

// membershipCommands returns a mutant for each rule of removing members and cancelling changes.
func membershipCommands() []Mutant {
	const (
		reversible = "an unfinished membership change can be cancelled"
		cured      = "a new node or disk cures a full disk"
	)
	return []Mutant{
		guarded("running-node-removed", "remove accepts a running owner", lost,
			never("node/membership.survey.checkRemoval", "lost")),
		guarded("only-own-probe", "a node counts as lost although other members reach it", lost,
			never("node/membership.Mover.survey", "Reached")),
		guarded("last-copy-removed", "remove leaves no copy without --accept-data-loss", lost,
			never("node/membership.survey.checkRemoval", "LostPartitions")),
		guarded("new-owners-counted", "replicas that are being filled count as copies", lost,
			before("node/membership.survey.copiesLeft", "complete", "q.Owners = v.Owners(p, ks)")),
		guarded("empty-disk-counted", "a new disk counts as a copy before it is filled", lost,
			never("node/membership.survey.complete", "ContainsFunc#1")),
		guarded("half-cancelled", "the old node still leaves after its replacement was cancelled", reversible,
			never("node/cluster.change.cancelJoin", "Leaving#1")),
		guarded("cancel-toggles", "a second cancel resumes the join", reversible,
			never("node/cluster.Member.joiner", "Cancelled")),
		guarded("join-beside-failure", "a new node gets partitions while a member is down", reversible,
			never("node/membership.Mover.readyJoiners", "allRunning")),
		guarded("full-owner-blocks-move", "a move waits for a full owner that stays", cured,
			before("node/repair.mustBeFilled", "", "return true")),
		guarded("full-new-owner-counts", "a move ends although a new owner has refused its data", lost,
			before("node/repair.mustBeFilled", "", "return false")),
		guarded("full-owner-passes-resize", "N falls although a remaining owner lacks writes", lost,
			never("node/repair.mustBeFilled", "Resizing")),
		guarded("full-disk-needs-receipts", "a move waits until a full owner has copied receipts", cured,
			always("node/repair.voteCopier.copyMovingReceipts", "ErrDiskFull")),
		guarded("full-source-blocks-refill", "a refill waits until its source has space", cured,
			never("node/repair.Repairer.exchangeOneWay", "hasBacklog")),
		guarded("full-disk-releases-late", "a full node deletes nothing while the next move runs", cured,
			never("node/repair.Repairer.antiEntropyPass", "ShortOfSpace#2")),
		guarded("released-below-quorum", "a replica is deleted although most owners have refused it", lost,
			before("node/repair.maxLackingOwners", "", "return ks.N")),
		guarded("reused-id-trusted", "an empty node that reuses an ID skips recovery", strict,
			before("node/repair.Repairer.recover", "Add", "return"),
			never("node/repair.Repairer.loadRefill", "Trees")),
	}
}
