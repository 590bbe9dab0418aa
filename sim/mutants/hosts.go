package mutants

func hosts() []Mutant {
	const (
		promptQuorum = "a write waits for no node while a majority of the primaries is prompt"
		noLateWrite  = "an abandoned write does not run later"
	)
	return []Mutant{
		drilled("primary-starts", "starting-node-takes-writes", "a node takes forwarded writes before it has its resolver", promptQuorum,
			before(steps+"accept.Gate.checkModule", "", "return nil")),
		drilled("all-primaries-start", "all-starting-nodes-refuse", "the last primary also refuses writes while it starts", quorumIsEnough,
			never(steps+"accept.Gate.checkModule", "hasSuccessor")),
		drilled("upload-is-missed", "missing-module-checks-nothing", "the node that checks a write for another ignores its value", quorumIsEnough,
			always(steps+"accept.Gate.HandleCheckWrite", "Operation")),
		drilled("upload-is-missed", "node-without-module-runs-queue", "a node without the module offers no write to the other primaries", promptQuorum,
			never(coordinator+"write.betterCoordinators", "LacksModule")),
		drilled("rivals-far-apart", "timeout-ignores-distance", "the default timeout does not follow the distance", quorumIsEnough,
			before("node/cluster.State.QuorumDistance", "", "return 0, 0")),
		drilled("cleanup-after-start", "started-node-outbids", "a node that has just started runs a round without a write", quorumIsEnough,
			after(coordinator+"Coordinator.HandleComplete", "hasJustStarted#1", "hasJustStarted = false")),
		drilled("cleanup-after-partition", "returned-node-outbids", "a node that has just returned is asked for a round without a write", quorumIsEnough,
			after(coordinator+"Coordinator.requestCompletion", "hasJustReturned#1", "hasJustReturned = false")),
		drilled("cleanup-of-own-records", "returned-node-asks-itself", "a node that has just returned asks itself for such a round", quorumIsEnough,
			after(coordinator+"Coordinator.requestCompletion", "hasJustReturned#1", "hasJustReturned = c.settings.Silent(host)")),
		drilled("creation-is-abandoned", "abandoned-write-goes-on", "a write goes on after its client has left a resumed node", noLateWrite,
			after("node/api.request.handleUnlessAbandoned", "bodyBatch", "isSingleWrite = false")),
		drilled("batch-is-abandoned", "abandoned-batch-goes-on", "a batch goes on after its client has left", noLateWrite,
			after("node/api.request.handleUnlessAbandoned", "bodyBatch", "isBatch = false")),
	}
}
