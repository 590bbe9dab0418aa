package mutants

import "dynamo/node/sim/oracle"

// minorities returns a mutant for each rule of writes that have no majority.
func minorities() []Mutant {
	const (
		once  = oracle.ExactlyOnce
		group = "node/coordinator.commitGroup."
	)
	return []Mutant{
		guarded("failed-read-is-discarded", "an operation ignores the replies of a read that has no quorum", once,
			instead(group+"readQuorum", "join", "if err == nil { g.join(o) }")),
		guarded("operation-trusts-detector", "an operation runs on the local copy while its peers seem to be up", once,
			before(group+"checkRead", "", "if len(g.c.peers.Reachable(g.p.list)) >= g.p.w { return nil }")),
		guarded("operation-reads-only-r", "an operation with r=1 asks no other primary", once,
			after(group+"readQuorum", "wantsMajority#1", "gr.wantsMajority = false")),
		guarded("removal-from-nothing", "any operation runs without the key's value", once,
			before(group+"isAddition", "", "return true")),
		guarded("addition-hides-removal", "an operation that both adds and removes counts as an addition", once,
			after("node/coordinator.verbsOf", "hasContent", "removes = false")),
		guarded("hint-is-no-value", "an operation does not use the value that a fallback has from a primary", oracle.Available,
			before(group+"knowsValue", "isFromPrimary#1", "return false")),
		guarded("fragment-is-returned", "an addition without the key's value returns its result", once,
			before("node/coordinator.outcome.withholdValue", "", "return")),
		guarded("fragment-is-read", "a read without a primary shows a fragment", once,
			after("node/coordinator.quorumRead.decide", "IsFragment", "lacksValue = o.IsZero()")),
		guarded("fragment-sets-deadline", "the default deadline of a fragment counts in a merge", once,
			before("node/causal.Version.lacksDeadline", "", "return false")),
		guarded("fragment-clears-metadata", "the empty metadata of a fragment counts in a merge", once,
			before("node/causal.Version.lacksMetadata", "", "return false")),
		guarded("fragment-outlives-value", "a fragment does not expire with the value that it belongs to", once,
			before("node/causal.withInheritedDeadlines", "", "return siblings")),
		guarded("minority-attempt-wins", "a merge may keep the attempt of an operation that had no majority", once,
			never("node/internal/merging/replay.branch.add", "InMinority")),
		guarded("partial-is-unmarked", "a write without a majority has no mark", once,
			before("node/coordinator.write.markPartial", "", "return out")),
		guarded("partial-replay-is-unmarked", "the replay of an operation without a majority has no mark", once,
			before("node/coordinator.hasMinorityAttempt", "", "return false")),
		guarded("deferred-put-is-unmarked", "a deferred put has no mark", once,
			before("node/internal/merging/replay.Planned.Deferred", "", "return nil")),
		guarded("merged-deletes-look-old", "the merge of tombstones has no time, and so hides retries", once,
			never("node/internal/merging/replay.Replayer.Merge", "Deleted"),
			always("node/internal/merging/replay.history.oldAmong", "KindCheckpoint#1")),
		guarded("unkept-deadline-is-unmarked", "a put that cannot find the deadline to keep has no mark", once,
			after("node/coordinator.write.keepAttributes", "mayLose#1", "mayLose = false")),
		guarded("expired-value-joins-new-one", "a late put adds an expired value to the key's new one", once,
			before("node/internal/merging/replay.Planner.checkNotRestarted", "", "return nil")),
		guarded("unclaimed-write-is-undecided", "a conditional write that has reached no primary may be stored", oracle.Available,
			after("node/coordinator.unclaimedError", "MaybeStored", "e.MaybeStored = true")),
		guarded("minority-retry-is-always-stale", "a first attempt keeps its deadline beside any retry from a minority", once,
			before("node/internal/merging/replay.Replayer.hasSeen", "", "return false")),
		guarded("receipts-get-no-hints", "the receipt of a write without a majority stays on its coordinator", once,
			before("node/coordinator.quorumWrite.hintReceiptsIfNeeded", "", "return")),
		guarded("receipt-hints-come-last", "the hints for a receipt are stored only when all replicas have timed out", once,
			before("node/coordinator.quorumWrite.hintReceiptsIfNeeded", "", "if !w.tracker.Done() { return }")),
		guarded("lookup-ends-at-majority", "a single write does not wait for the last primary's receipts", once,
			before("node/coordinator.lookupWait.waitsFor", "", "return false")),
		guarded("lookup-waits-for-slow-node", "every keyed write waits for a slow replica", oracle.Available,
			before("node/coordinator/internal/calls.NodeStats.RecordLookup", "", "return")),
		guarded("lost-key-refuses-writes", "a write fails if the local copy is lost", oracle.Available,
			never("node/coordinator.write.readLocalCopy", "ErrLost")),
	}
}
