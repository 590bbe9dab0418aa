package mutants

// rollouts returns a mutant for each rule that stops a replacement of machines, and for the limits of those rules.
func rollouts() []Mutant {
	const (
		promise    = "a replacement of machines stops before it loses data"
		controller = "node/internal/cluster/peercheck.Controller."
		reporter   = "node/internal/requests/status.Reporter."
	)
	return []Mutant{
		drilled("new-machine-is-refused", "refused-node-founds", "an empty node founds a cluster although members refuse it", promise,
			always(controller+"findCluster", "isShutOut")),
		drilled("new-machine-is-refused", "refusal-is-forgotten", "one unanswered probe lets a refused node found a cluster", promise,
			always(controller+"noteFailedHandshakes", "refusalProbes")),
		drilled("founder-is-refused", "refusal-blocks-majority", "one misconfigured node prevents the first start", promise,
			never(controller+"checkShutOut", "hasMajority")),
		drilled("new-machine-is-refilled", "refilling-node-passes", "a node passes the check for balancers during its refill", promise,
			before(reporter+"CheckRefilled", "", "return nil")),
		drilled("all-machines-are-refilled", "refills-empty-balancer", "all running nodes fail the check for balancers", promise,
			before(reporter+"areOthersFilling", "", "return false")),
	}
}
