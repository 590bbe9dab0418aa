package mutants

import "dynamo/node/sim/history"

// limits returns a mutant for each rule of the limits that a node adapts or enforces.
func limits() []Mutant {
	return []Mutant{
		guarded("late-probes-ignored", "slow answers to probes do not raise the expected round trip", history.Adapts,
			before("node/cluster.minRTT.addProbe", "isSlow", "return")),
	}
}
