package mutants

import "dynamo/sim/history"

// policies returns a mutant for each rule of a change of the conflict policy.
func policies() []Mutant {
	const (
		promise   = history.NotLost
		switching = "node/services/lwwswitch.switching."
	)
	return []Mutant{
		drilled("switch-stores-merged-values", "switch-is-unchecked", "a switch to lww does not look for siblings", promise,
			before(switching+"clearSiblings", "", "return nil")),
		drilled("switch-drops-only-on-request", "switch-drops-unasked", "a switch that is to store merged values drops unmerged siblings", promise,
			always(switching+"clearKey", "AreMerged#1")),
		drilled("switch-compares-replicas", "switch-trusts-replicas", "a switch sees only the siblings that one replica has together", promise,
			before(switching+"compareReplicas", "", "return nil")),
		drilled("switch-awaits-hints", "switch-ignores-hints", "a switch does not wait for hints", promise,
			before(switching+"checkHints", "", "return nil")),
		drilled("switch-pauses-writes", "writes-ignore-pause", "writes go on during a switch", promise,
			before(coordinator+"Coordinator.isPaused", "", "return false")),
		drilled("switch-awaits-running-write", "pause-has-no-barrier", "a pause does not wait for running writes", promise,
			always(coordinator+"Coordinator.HandlePauseWrites", "millis#1")),
		drilled("lww-resolver-stores-merged-values", "lww-resolver-is-unchecked", "the built-in resolver lww is activated without a switch", promise,
			before("node/services/resolvers.Resolvers.isLWW", "", "return false")),
		drilled("rules-need-a-base", "rules-merge-without-base", "rules merge siblings from before their upload", promise,
			before("node/merging/conflict.Merger.RequiresBase", "", "return false")),
		drilled("change-beside-baseless-sibling", "replay-merges-without-base", "a replay merges a sibling from before the upload", promise,
			never(frozen+"rules.mergeUntraced", "RequiresBase")),
		drilled("baseless-merge-outlasts-upgrade", "upgrade-unmerges-values", "siblings that an earlier release has merged are shown again", promise,
			before("node/cluster.View.mayMergeWithoutBase", "", "return false")),
	}
}
