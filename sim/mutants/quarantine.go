package mutants

import (
	"dynamo/sim/history"
	"dynamo/sim/mirror"
)

// rejoins returns a mutant for each rule that decides whether a node with writes is quarantined, or joins another cluster.
func rejoins() []Mutant {
	const admission = "node/cluster/admission."
	return []Mutant{
		drilled("rejoining-nodes-keep-writes", "rejoin-discards-writes", "a node joins a cluster in which its keyspace was created again", history.NotLost,
			before(admission+"abandonsCluster", "All", "return true")),
		drilled("rejoining-nodes-need-no-operator", "hints-use-all-keyspaces", "a node with any hint counts every keyspace as used", history.NotLost,
			before("node/storage/store/internal/hintqueue.Queue.MayHave", "isUndercounted", "if len(q.mu.byNode) > 0 { return true }")),
	}
}

// quarantines returns a mutant for each rule on the release of a resolver from quarantine.
func quarantines() []Mutant {
	return []Mutant{
		drilled("watch-follows-release", "watch-misses-release", "a watch keeps the siblings of a resolver that was released", mirror.Promise,
			after("node/services/feed.Feed.currentConfig", "Releases", "epoch = active.Epoch")),
	}
}
