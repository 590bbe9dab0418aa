package mutants

// membershipCommands returns a mutant for each rule of removing members and cancelling changes.
func membershipCommands() []Mutant {
	const (
		reversible = "an unfinished membership change can be cancelled"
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
		guarded("reused-id-trusted", "an empty node that reuses an ID skips recovery", strict,
			before("node/repair.Repairer.recover", "Add", "return"),
			never("node/repair.Repairer.loadRefill", "Trees")),
	}
}
