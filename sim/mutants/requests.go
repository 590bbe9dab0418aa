package mutants

import "dynamo/sim/oracle"

// requests returns a mutant for each rule by which a merge applies the requests of a fork.
func requests() []Mutant {
	in := func(drill, name, rule string, edits ...Edit) Mutant {
		return drilled(drill, name, rule, oracle.Meant, edits...)
	}
	return []Mutant{
		in("later-operation-wins", "operation-is-a-difference", "a merge applies what an operation has changed on its side",
			before(replay+"machine.runOperation", "", "return m.Merger.MergeThreeWay(base, s, w)")),
		in("operation-is-refused-in-merge", "refused-operation-unmarked", "an operation that a merge cannot run again has no mark",
			instead(replay+"machine.runOperation", "InexactRefused", "")),
		in("both-sides-leave-no-value", "tombstones-are-not-merged", "operations that have left no value on all sides do not run again",
			before("node/model/causal.Object.mayMergeTombstonesToValue", "", "return false")),
		in("delete-removes-earlier-writes", "delete-removes-only-seen", "a delete without a context leaves the earlier writes of the other side",
			before(fork+"Version.Clears", "", "return false")),
		in("keeper-after-deadline", "deadline-removes-nothing", "a merge applies a write to a value that has expired",
			never(replay+"stateAt", "HasExpiredAt")),
		in("renewal-keeps-other-side", "expiry-ends-history", "a write after a deadline forgets the writes that a renewal has saved",
			before("node/model/causal.Object.ExpiresInReplay", "", "return false")),
		in("last-request-sets-attributes", "latest-deadline-wins", "no request shortens the deadline",
			always(replay+"WithAttributes", "ExtendsDeadline")),
		in("parallel-save-keeps-long-deadline", "save-shortens-deadline", "a put that renews its deadline shortens a longer one",
			never(replay+"WithAttributes", "ExtendsDeadline")),
		in("keeper-of-missing-key", "keeper-copies-unseen-deadline", "a put after a 404 takes the deadline of a value that is deleted",
			never(steps+"accept.Gate.replacedAttributes", "ExpiresInReplay")),
		in("deferred-put-keeps-passed-deadline", "vanished-put-unmarked", "a put that is gone with an expired value has no mark",
			before(replay+"Planner.mayVanish", "", "return false")),
		in("write-returns-after-erasure", "write-beside-marker-unmarked", "a write that an erased deadline may have removed has no mark",
			before("node/model/causal.Object.MayShowExpiredWrite", "", "return false")),
		in("unseen-attempt-yields", "unseen-attempt-counts", "a first attempt that returns late moves its write back",
			before(replay+"Replayer.withoutYieldingAttempts", "", "return sides")),
		in("unreadable-value-is-overwritten", "saves-are-separate", "each save of a form is a change by itself",
			before(replay+"machine.continuesRun", "", "return false")),
		in("decrement-on-both-sides", "every-request-counts", "a merge applies a request and its retry",
			never(replay+"machine.step", "Empty")),
		in("crash-during-replay", "paused-replay-claims-all", "a paused merge stores the history of all requests",
			before(replay+"machine.runFork", "Unfinished", "m.State.Seen = m.State.Seen.Union(m.Todo)")),
		in("survivor-is-marked", "put-after-delete-unmarked", "a put whose value a delete has removed has no mark",
			after(replay+"machine.change", "ClearedMs", "isGone = false"),
			before(replay+"Planner.checkBase", "", "w.MarkIfGone = false")),
	}
}
