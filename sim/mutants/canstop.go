package mutants

// canStop returns a mutant for each rule of "dynamo cluster can-stop".
func canStop() []Mutant {
	const (
		safe    = "a node that can-stop calls safe may stop, or lose its disk"
		checker = "node/replication/repair.WipeChecker."
	)
	skip := func(step string) Edit { return before(checker+step, "", "return nil") }
	return []Mutant{
		drilled("stop-beside-full-disk", "full-disk-counts", "a member with a full disk counts toward a quorum", safe,
			never("node/cluster/reporting.Obstacles", "Full")),
		drilled("stop-beside-down-member", "fallbacks-replace-primaries", "one primary and fallback nodes count as enough", safe,
			before("node/cluster/reporting.primariesNeeded", "", "return 1")),
		drilled("stop-beside-new-disk", "unfilled-member-counts", "a new disk counts while one of its sources is down", safe,
			before("node/services/status.Reporter.addVoteTroubles", "", "return")),
		drilled("stop-beside-restarted-member", "restart-counts-as-synced", "a restarted member counts before it has fetched the writes that it missed", safe,
			never("node/services/status.Reporter.reportBacklog", "HasSwept")),
		drilled("first-sweep-fails", "failed-sweep-counts", "a restarted member counts after a sweep that has failed", safe,
			before("node/replication/repair.Repairer.mustFetchAgain", "", "return false")),
		drilled("wipe-with-hint", "wipe-ignores-own-hints", "a node may be wiped while hints for it are pending", safe,
			never("node/services/status.wipeObstacles", "Count")),
		drilled("wipe-with-only-copy-in-trash", "wipe-ignores-sole-replica", "the only replica of a keyspace in the trash may be wiped", safe, skip("checkOtherOwners")),
		drilled("wipe-with-only-metadata", "wipe-ignores-metadata", "a wipe check leaves out the cluster metadata", safe, skip("sendMetadata")),
		drilled("wipe-with-proposal", "wipe-ignores-proposals", "a wipe check does not wait for open proposals", safe, skip("awaitProposals")),
		drilled("wipe-with-only-object", "wipe-ignores-objects", "a wipe check leaves out objects", safe, skip("sendObjects")),
		drilled("wipe-with-only-versions", "wipe-ignores-versions", "a wipe check leaves out the version log", safe, skip("sendVersions")),
		drilled("wipe-with-only-receipt", "wipe-ignores-receipts", "a wipe check leaves out receipts", safe, skip("sendReceipts")),
		drilled("wipe-with-only-module", "wipe-ignores-modules", "a wipe check leaves out resolver modules", safe, skip("sendModules")),
		drilled("wipe-checks-overlap", "wipe-check-is-shared", "a request takes the result of a pass that began before it", safe,
			instead(checker+"Serve", "begun", "w.mu.requested = max(w.mu.requested, w.mu.finished+1)")),
	}
}
