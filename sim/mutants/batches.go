package mutants

import (
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// batches returns a mutant for each rule of batches.
func batches() []Mutant {
	const (
		once   = history.NoResurrection
		change = "node/storage/store.change."
		equal  = "replicas become equal"
	)
	return []Mutant{
		drilled("batch-conditions-have-one-winner", "line-loses-condition", "a line is stored without its condition", oracle.ExactlyOnce,
			after("node/api.batchRun.writeRequest", "writes", `req.IfMatch = ""`)),
		drilled("batch-conditions-overlap", "votes-have-few-lanes", "conditional lines run only as many at a time as others", oracle.ExactlyOnce,
			before("node/api/batch.Scheduler.runInLanes", "", "lanes = Lanes")),
		drilled("batch-is-retried-at-stale-node", "batch-skips-lookup", "a batch asks no other node for receipts", once,
			before(coordinator+"batchWriter.withoutRetries", "", "return writes")),
		drilled("batch-is-retried-at-stale-node", "batch-lookup-without-quorum", "a batch takes a write for new although its lookup has failed", once,
			before(coordinator+"batchWriter.withoutRetries", "IsLookedUp", "l.Partial = false")),
		drilled("batch-stops-halfway", "batch-lookup-ends-at-quorum", "the lookup of a batch does not wait for the last primary", once,
			before("node/replication/coordinator/internal/replicas.lookupWait.waitsFor", "", "return false")),
		drilled("batch-stops-at-slow-node", "repeated-batch-hurries", "a declared retry waits no longer for a slow primary than a first attempt", once,
			after("node/replication/coordinator/internal/replicas.Client.CheckReceipts", "isRepeated#1", "wait.repeated = false")),
		drilled("batch-stops-at-suspect", "repeated-batch-skips-suspects", "a declared retry does not ask a suspect for receipts", once,
			after("node/replication/coordinator/internal/replicas.Client.CheckReceipts", "shouldAsk#1", "shouldAsk = c.peers.Members.Reachable(node)")),
		drilled("batch-stops-at-suspect", "batch-retry-at-any-node", "a retry whose receipt is on one primary runs on any node", once,
			before(coordinator+"batchLookup.needsHolder", "", "return false")),
		drilled("batch-is-overtaken", "batch-checks-once", "the primary that applies a write of a batch does not look for its receipt", once,
			before("node/replication/replica.Replica.checkFirstAttempt", "", "return nil")),
		drilled("write-is-overtaken", "write-checks-once", "the primary that applies a single write does not look for its receipt again", once,
			after(steps+"direct.Writer.Store", "RefuseRetry", "local.RefuseRetry = false")),
		drilled("write-is-overtaken", "late-delete-keeps-context", "the answer to an overtaken delete covers the versions that it has read", once,
			never(coordinator+"write.answerOvertaken", "KindDelete")),
		drilled("batch-is-retried-at-stale-node", "batch-keeps-receipts", "the objects of a batch are replicated without their receipts", once,
			before("node/replication/coordinator/internal/replicas.receiptsOf", "", "return nil")),
		drilled("batch-of-deletes-is-retried", "mint-keeps-receipts", "the reply to Mint has no receipts", once,
			before(coordinator+"batchWrite.receipts", "", "return nil")),
		drilled("batch-of-deletes-is-retried", "mint-computes-ids", "the receipt of a delete depends on the context that its batch has read", once,
			never(coordinator+"batchWriter.acceptMint", "hasID#1")),
		drilled("batch-of-deletes-is-retried", "absent-key-leaves-no-receipt", "a batch does not store the keyed delete of an absent key", once,
			after(coordinator+"batchWriter.readDeleteContexts", "nothingToDelete#1", "nothingToDelete = len(o.Versions) == 0")),
		drilled("run-at-lagging-host", "run-trusts-copy", "a run is planned on a copy that lacks what its batch has read", oracle.ExactlyOnce,
			never(steps+"queue.commitGroup.knowsEnoughFor", "SeenBy")),
		drilled("run-is-retried", "run-skips-receipts", "the host of a run does not look for its receipts", oracle.ExactlyOnce,
			before(steps+"queue.commitGroup.findRunReceipts", "", "return")),
		drilled("run-loses-reply", "run-repeats-refused-write", "a refused write runs again after the later ones of its run", oracle.ExactlyOnce,
			before(coordinator+"stopAtLostRefusal", "", "return")),
		drilled("run-loses-replicas", "run-outlasts-quorum", "a run goes on after writes that lack their quorum", oracle.ExactlyOnce,
			never(steps+"queue.Entry.finish", "MaybeStored")),
		drilled("run-is-handed-back", "run-passes-earlier-write", "a run goes on after a write that was handed back", oracle.ExactlyOnce,
			after(steps+"queue.commitGroup.addInTurn", "isOutOfTurn#1", "isOutOfTurn = false")),
		drilled("put-survives-batch-delete", "batch-delete-is-unchecked", "a batch does not look for puts that survive its deletes", oracle.ExactlyOnce,
			before(coordinator+"batchWriter.markUndone", "", "return")),
		drilled("batch-is-retried-at-stale-node", "filters-hide-receipts", "the lookup of a batch takes the filters to exclude every receipt", once,
			before("node/replication/replica.Replica.mayHaveReceipts", "", "return false")),
		drilled("batch-is-retried-at-stale-node", "successor-drops-receipts", "an object that is stored as it is has no receipts", once,
			before("node/storage/store.Mutation.result", "Receipts", "m.Successor.Receipts = nil")),
		drilled("replica-misses-a-batch", "successor-follows-any-object", "a replica takes the hashes of a batch although it had another object", equal,
			always(change+"isSucceededBy", "isSameObject")),
		drilled("replica-misses-a-batch", "successor-is-not-counted", "a new key that is stored as it is does not count in its tree", equal,
			never(change+"treeChange", "from")),
		drilled("replica-misses-a-batch", "successor-drops-actor", "a replica loses its actor when it stores an object as it is", equal,
			before("node/storage/store.Mutation.result", "Own", "old.Own = causal.Actor{}")),
		drilled("wrong-hash-meets-sibling", "successor-trusts-hash", "a replica replaces its object because of a hash alone", history.NotLost,
			always(change+"isSucceededBy", "isSuperseded")),
		drilled("successor-meets-ancestor", "successor-drops-ancestor", "an object that is stored as it is replaces one with a history", history.NotLost,
			always(change+"isSucceededBy", "HasHistory")),
		drilled("wrong-hash-is-scrubbed", "scrub-keeps-cached-hash", "the check of a tree leaves a wrong hash in the record cache", equal,
			before("node/storage/store/internal/recordcache.Cache.Remove", "", "return")),
	}
}
