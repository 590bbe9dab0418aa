package mutants

// rollouts returns a mutant for each rule that stops a replacement of machines, and for the limits of those rules.
func rollouts() []Mutant {
	const (
		promise    = "a replacement of machines stops before it loses data"
		controller = "node/cluster/admission.Controller."
		reporter   = "node/services/status.Reporter."
	)
	return []Mutant{
		drilled("empty-majority-waits", "silent-node-counts-as-empty", "empty nodes found a cluster although a member is down", promise,
			before("node/cluster/admission.founding.allAreEmpty", "", "return true")),
		drilled("volume-was-not-mounted", "stopped-node-counts-as-empty", "an empty disk counts although its node has stopped", promise,
			before(controller+"forgetStoppedEmptyPeers", "", "return")),
		drilled("new-machine-is-refused", "refusal-is-forgotten", "after one unanswered probe, a refused node no longer says why", promise,
			always(controller+"noteFailedHandshakes", "refusalProbes")),
		drilled("new-machine-is-refilled", "refilling-node-passes", "a node passes the check for balancers during its refill", promise,
			before(reporter+"CheckRefilled", "", "return nil")),
		drilled("all-machines-are-refilled", "refills-empty-balancer", "all running nodes fail the check for balancers", promise,
			before(reporter+"areOthersFilling", "", "return false")),
	}
}
