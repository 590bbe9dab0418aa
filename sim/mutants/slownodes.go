package mutants

func slowNodes() []Mutant {
	const (
		monitor      = "node/cluster/slownode.Monitor."
		notFelt      = "a slow node costs no more than a dead one"
		createdOnce  = "a key is created once"
		noFalseAlarm = "only a node that alone is slow steps aside"
	)
	return []Mutant{
		drilled("node-is-slow", "lag-is-not-probed", "a late answer starts no probe", notFelt,
			before("node/cluster.memberHealth.checkForLag", "", "return false")),
		drilled("node-is-slow", "notices-are-ignored", "the members keep sending writes to a node that is aside", notFelt,
			before(monitor+"HandleNotice", "", "return &wire.Ack{}, nil")),
		drilled("node-is-slow", "slow-node-keeps-clients", "a node that is aside passes the check of load balancers", notFelt,
			before("node/api.Server.checkPrompt", "", "return nil")),
		drilled("node-is-slow", "complaints-never-expire", "a node that has recovered stays aside", notFelt,
			never(monitor+"currentComplaints", "complaintLife")),
		drilled("route-grows-for-good", "lag-never-becomes-distance", "a node whose route has grown stays aside", notFelt,
			before("node/cluster.recentMinimum.record", "", "if window == usualRTTWindow { window = time.Hour }")),

		drilled("creations-race-beside-slow-node", "slow-node-queues-own-writes", "a node that is aside queues the writes of its clients", createdOnce,
			before(coordinator+"write.offerToSuccessors", "", "return outcome.Outcome{}, false, nil")),
		drilled("creations-race-beside-slow-node", "slow-node-suspects-others", "a node that is aside takes the others for silent", createdOnce,
			before("node/cluster.State.RaiseDistance", "", "return")),
		drilled("creation-runs-during-hand-over", "hand-over-does-not-drain", "a node hands over its queues while writes run in them", createdOnce,
			before(monitor+"drain", "", "return")),
		drilled("creations-run-during-return", "return-does-not-wait", "a node takes its queues back while writes run elsewhere", createdOnce,
			instead(monitor+"stepAside", "returningTime", "")),
		drilled("member-misses-hand-over", "slow-node-hosts-batches", "a node that is aside queues the writes of batches", createdOnce,
			before(coordinator+"batchWriter.enterRuns", "", "return runs, func() {}")),
		drilled("member-misses-hand-over", "slow-node-refuses-nothing", "a node that is aside passes on what its sender could", notFelt,
			before(monitor+"HasInformed", "", "return true")),

		drilled("slow-node-is-needed", "needed-node-passes-writes-on", "a node that is aside passes on a write that then has too little time", quorumIsEnough,
			never(coordinator+"write.offerToSuccessors", "mustStayOnSlowNode")),
		drilled("slow-node-is-needed", "offer-is-never-declined", "a node takes a write from one that is aside, and then has too little time", quorumIsEnough,
			before(coordinator+"write.isOfferOf", "", "return false")),
		drilled("slow-node-is-cut-off", "cut-off-node-keeps-offering", "a node that is aside and cut off waits too long for the others", quorumIsEnough,
			never(coordinator+"write.offerToSuccessors", "W")),
		drilled("slow-node-has-little-time", "urgent-write-is-passed-on", "a node that is aside passes on a write that only it can store in time", quorumIsEnough,
			before(coordinator+"write.isTooUrgentToOffer", "", "return false")),
		drilled("slow-node-is-last-resort", "slow-node-refuses-all", "a node that is aside refuses a write that no other can take", quorumIsEnough,
			before(monitor+"HasInformed", "", "return false")),
		drilled("node-is-very-slow", "claim-from-slow-node-times-out", "no node can claim the writes of a very slow one", quorumIsEnough,
			never(steps+"forward.Forwarder.RequestClaim", "Aside")),
		drilled("only-slow-node-has-module", "fetch-skips-slow-node", "a node does not wait for a module from a slow one", quorumIsEnough,
			before("node/cluster.State.Answers", "", "return s.Reachable(id)")),
		drilled("slow-node-joins-the-others", "complaint-without-majority", "a member complains although it needs the slow node", quorumIsEnough,
			never(monitor+"shouldComplain", "Majority")),
		drilled("slow-node-refills-the-others", "unfit-member-complains", "the last node of a load balancer steps aside", quorumIsEnough,
			never(monitor+"shouldComplain", "CheckFit")),

		drilled("others-are-slow-too", "complaint-without-survey", "a member complains although others are slow too", noFalseAlarm,
			before(monitor+"areOthersPrompt", "", "return true")),
		drilled("others-are-slow-too", "minority-suffices", "a node steps aside for a minority", noFalseAlarm,
			always(monitor+"currentComplaints", "Majority"),
			never(monitor+"mayBeBurst", "Majority")),
		drilled("paused-node-is-not-slow", "pause-counts-as-lag", "probes that are answered at once show a lag", noFalseAlarm,
			always("node/cluster.memberHealth.presentRTT", "lagPeriod")),
		drilled("node-lacks-processor-time", "burst-counts-as-lag", "a node steps aside for a burst of work", noFalseAlarm,
			before(monitor+"mayBeBurst", "", "return false")),
		drilled("slowness-moves", "two-nodes-step-aside", "a member complains about a node while another may be aside", noFalseAlarm,
			after(monitor+"complainWhileSlow", "shouldComplain", "if !isSlow { return }")),
	}
}
