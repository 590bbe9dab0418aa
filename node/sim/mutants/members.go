package mutants

// membershipCommands returns a mutant for each rule of removing members and cancelling changes.
func membershipCommands() []Mutant {
	const (
		copies = "node/membership/copies.go"
		cancel = "node/cluster/cancel.go"

		reversible = "an unfinished membership change can be cancelled"
	)
	return []Mutant{
		guarded("running-node-removed", "remove accepts a running owner", lost,
			unless(copies, "m.ID != s.lost")),
		guarded("only-own-probe", "a node counts as lost although other members reach it", lost,
			unless("node/membership/survey.go", "r.Reached")),
		guarded("last-copy-removed", "remove leaves no copy without --accept-data-loss", lost,
			unless(copies, "c.LostPartitions > 0")),
		guarded("new-owners-counted", "replicas that are being filled count as copies", lost,
			before(copies, "left := s.complete(v, q.Owners)", "q.Owners = v.Owners(p, ks)")),
		guarded("empty-disk-counted", "a new disk counts as a copy before it is filled", lost,
			unless(copies, "v.ChangedDisk(id)")),
		guarded("half-cancelled", "the old node still leaves after its replacement was cancelled", reversible,
			unless(cancel, "old.Status == Leaving")),
		guarded("cancel-toggles", "a second cancel resumes the join", reversible,
			unless(cancel, "m.Status == Leaving && m.Cancelled")),
		guarded("reused-id-trusted", "an empty node that reuses an ID skips recovery", strict,
			before("node/repair/refill.go", "r.refill.requested.Add(1)", "return"),
			unless("node/repair/refill.go", "!found && len(r.opts.Trees.Trees()) == 0")),
	}
}
