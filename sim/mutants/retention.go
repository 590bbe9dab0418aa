package mutants

import (
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// retention returns a mutant for each rule about what is deleted by age or for space.
func retention() []Mutant {
	return []Mutant{
		drilled("deleted-forks-of-script", "deleted-fork-stays", "siblings whose merge is a delete are never collapsed", history.Collected,
			before("node/merging/conflict.Merger.collapsedValue", "WantsDeleted", "p.Quiet = false")),
		drilled("tombstone-outlasts-steps", "ages-follow-steps", "a step of the wall clock makes stored things older", history.Collected,
			after("node/model/clock.Local.Checkpoint", "max", "elapsed = max(wall.Round(0).Sub(l.mu.last.Wall), 0)")),
		drilled("tombstone-outlasts-restart-ahead", "downtime-trusted", "a wrong clock at startup makes stored things older", history.Collected,
			never("node/model/clock.ResumeLocal", "maxJump")),
		drilled("tombstone-outlasts-steps", "tombstones-age-by-wall-clock", "index entries get the wall clock's time", history.Collected,
			after("node/storage/store.Store.newDirtyRecord", "AppendEntry", "d.entry = record.AppendEntry(nil, c.to.hash, s.now(), c.to.flags, c.to.deadlines)")),
		drilled("hint-outlasts-steps", "hints-age-by-wall-clock", "hints expire by the wall clock", history.NotLost,
			before("node/replication/repair.handoff.expired", "", "return ho.r.opts.Now().Sub(first) > ho.r.opts.HintMaxAge")),
		drilled("value-outlasts-restart-ahead", "restart-ends-pause", "a restart makes a node trust a time that has jumped", history.Expires,
			before("node/storage/store.Store.SavedTrustedMs", "", "return 0")),
		drilled("value-outlasts-new-disk-ahead", "new-disk-trusts-jump", "a node with a new disk trusts a time that has jumped", history.Expires,
			before("node/cluster/clockpoll.Poller.adoptTrustedTime", "", "return")),
		drilled("new-disk-starts-behind", "start-ignores-fence", "a node serves with a generation that the others reject", quorumIsEnough,
			before("node/assembly.Node.adoptGeneration", "", "return")),
		drilled("other-keyspace-fills-log", "small-log-is-trimmed", "a full version log trims the keyspace with the smallest share", oracle.ExactlyOnce,
			before("node/storage/store.versionLog.queuesBySize", "return#-1", "slices.Reverse(queues)")),
	}
}
