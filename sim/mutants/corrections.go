package mutants

import "dynamo/sim/oracle"

// corrections returns a mutant for each rule of reverts and redos.
func corrections() []Mutant {
	return []Mutant{
		drilled("revert-is-overtaken", "reverts-merge", "a correction is merged with a concurrent revert", oracle.ExactlyOnce,
			never(replay+"Planner.PutCorrection", "replaces"),
			never(steps+"classify.flagsOf", "isRevert"),
			// A revert is also a voted write, which is a second reason not to merge with it.
			before(steps+"queue.commitGroup.hasVotedWriteSince", "", "return false")),
		drilled("redo-is-overtaken", "redos-merge", "a correction is merged with a concurrent redo", oracle.ExactlyOnce,
			before(replay+"Planner.PutCorrection", "", "isRedo = func(causal.WriteID) bool { return false }")),
		drilled("revert-beside-writes", "revert-replaces", "a revert replaces the writes since its read, although it could be merged", oracle.ExactlyOnce,
			before(steps+"queue.commitGroup.mergeCorrection", "", "if e.Correction.Revert { return false, nil }")),
		drilled("revert-after-condition", "revert-merges-conditions", "a revert is merged with a conditional write since its read", oracle.ExactlyOnce,
			before(steps+"queue.commitGroup.hasVotedWriteSince", "", "return false")),
		drilled("revert-beside-conditions", "revert-is-plain", "a revert is a plain write beside conditional ones", oracle.ExactlyOnce,
			before("node/model/kv.Write.HasCondition", "", "if w.Correction != nil { return false }")),
		drilled("revert-beside-unvoted-conditions", "revert-passes-queue", "a revert runs beside the queue that checks conditions without a vote", oracle.ExactlyOnce,
			before(steps+"plan.VotesByDefault", "", "return true")),
		drilled("corrections-in-partition", "minority-corrects", "a correction takes the client's quorums", oracle.ExactlyOnce,
			before(coordinator+"Coordinator.ReadForCorrection", "", "return c.ReadSnapshot(ctx, req)")),
		drilled("revert-of-unmerged-key", "revert-id-from-context", "the id of a revert depends on its context", oracle.ExactlyOnce,
			never(steps+"classify.Change.WriteID", "Correction")),
		drilled("redo-after-revert", "revert-is-redone", "a redo takes a revert for the change of a client", oracle.ExactlyOnce,
			after(replay+"redo.fix", "ParseRevertID", "isRevert = false")),
		drilled("redo-after-revert", "revert-keeps-damage", "a redo leaves the wrong value that a revert has restored", oracle.ExactlyOnce,
			before(replay+"redo.revertedValue", "", "return v.Value, nil")),
	}
}
