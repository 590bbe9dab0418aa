package mutants

const (
	likeDown       = "a member whose disk hangs does no more harm than one that is down"
	quorumIsEnough = "a quorum is enough"
)

func hungDisks() []Mutant {
	const monitor = "node/cluster/diskwatch.Monitor."
	return []Mutant{
		drilled("disk-hangs", "idle-disk-is-not-probed", "a node notices that its disk hangs only when a request waits for it", likeDown,
			before("node/storage/store.Store.ProbeDisk", "", "if s.Slow() == nil { return }")),
		drilled("read-hangs", "hung-node-takes-writes", "a node whose disk hangs coordinates writes", likeDown,
			before(coordinator+"Coordinator.checkDisk", "", "return nil")),
		drilled("disk-is-slow", "slow-disk-returns", "a node takes writes in the first second of each slow sync", likeDown,
			before(monitor+"Hung", "", "return m.refusal(m.Disk.Hung())")),
		drilled("disk-hangs-during-upload", "hung-member-stays-reachable", "the failure detector ignores that a member's disk hangs", likeDown,
			before("node/cluster/diskwatch.IsRefusal", "", "return false")),
		drilled("all-disks-hang", "all-nodes-withdraw", "a node withdraws although no majority is healthy", likeDown,
			before(monitor+"isMajorityHealthy", "", "return true")),
		drilled("read-hangs", "reads-are-not-timed", "a node does not notice that a read hangs", likeDown,
			before("node/storage/store/internal/tablefs.watchedFile.ReadAt", "", "return f.File.ReadAt(p, offset)")),
		drilled("read-hangs", "blocked-handler-is-silent", "a request whose handler waits for the disk gets no answer", likeDown,
			before("node/api/door.Door.AnswerOverdue", "", "return")),
	}
}

// falseExcuses refuse some requests with the errors of exceptions that do not apply. They do so only beside an
// unreachable member, so the final reads pass, and only the checker of availability can catch them.
func falseExcuses() []Mutant {
	refuse := func(name, rule, err string) Mutant {
		const hasDownMember = "down := 0; for _, m := range c.settings.Members.View().Members { if !c.settings.Members.Reachable(m.ID) { down++ } }; "
		return guarded(name, rule, quorumIsEnough,
			before(coordinator+"Coordinator.begin", "", hasDownMember+"if down == 1 && c.settings.RandN(8) == 0 { return 0, "+err+" }"))
	}
	notReady := func(detail string) string {
		return `&problem.Error{Code: problem.NotReady, Retryable: true, Detail: "` + detail + `"}`
	}
	return []Mutant{
		refuse("pretends-to-join", "a member says that it is joining", notReady("this node is joining the cluster and has no partitions yet")),
		refuse("pretends-to-start", "a ready node says that it is starting", notReady("the node is starting")),
		refuse("pretends-lost-versions", "a node says that the versions of a key are unreachable",
			`&problem.Error{Code: problem.HistoryUnreachable, Retryable: true, Detail: "versions that this request depends on may be on an unreachable node"}`),
		refuse("pretends-lost-writer", "a node says that another has failed with the write", "forward.CoordinatorLost()"),
	}
}
