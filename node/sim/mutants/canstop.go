package mutants

// canStop returns a mutant for each rule of "dynamo cluster can-stop".
func canStop() []Mutant {
	const (
		safe    = "a node that can-stop calls safe may stop, or lose its disk"
		checker = "node/repair.WipeChecker."
	)
	skip := func(step string) Edit { return before(checker+step, "", "return nil") }
	return []Mutant{
		guarded("full-disk-counts", "a member with a full disk counts toward a quorum", safe,
			never("node/health.Obstacles", "Full")),
		guarded("fallbacks-replace-primaries", "one primary and fallback nodes count as enough", safe,
			before("node/health.primariesNeeded", "", "return 1")),
		guarded("unfilled-member-counts", "a new disk counts while one of its sources is down", safe,
			before("node/internal/requests/status.Reporter.addVoteTroubles", "", "return")),
		guarded("wipe-ignores-own-hints", "a node may be wiped while hints for it are pending", safe,
			never("node/internal/requests/status.wipeObstacles", "Count")),
		guarded("wipe-ignores-sole-replica", "the only replica of a keyspace in the trash may be wiped", safe, skip("checkOtherOwners")),
		guarded("wipe-ignores-metadata", "a wipe check leaves out the cluster metadata", safe, skip("sendMetadata")),
		guarded("wipe-ignores-proposals", "a wipe check does not wait for open proposals", safe, skip("awaitProposals")),
		guarded("wipe-ignores-objects", "a wipe check leaves out objects", safe, skip("sendObjects")),
		guarded("wipe-ignores-versions", "a wipe check leaves out the version log", safe, skip("sendVersions")),
		guarded("wipe-ignores-receipts", "a wipe check leaves out receipts", safe, skip("sendReceipts")),
		guarded("wipe-ignores-modules", "a wipe check leaves out resolver modules", safe, skip("sendModules")),
		guarded("wipe-check-is-shared", "a request takes the result of a pass that began before it", safe,
			instead(checker+"Serve", "begun", "w.mu.requested = max(w.mu.requested, w.mu.finished+1)")),
	}
}
