package storm

import "math/rand/v2"

// One in olderNodesOdds runs is in the middle of a rolling upgrade.
const olderNodesOdds = 4

// drawOlderNodes returns the value of sim.Options.OlderNodes: none in most runs, and otherwise one or two.
func (r *run) drawOlderNodes() (older []string) {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6f6c64)) // a separate stream leaves other choices unchanged
	if rng.IntN(olderNodesOdds) > 0 {
		return nil
	}
	for _, i := range rng.Perm(r.plan.Nodes)[:min(1+rng.IntN(2), r.plan.Nodes)] {
		older = append(older, r.cluster.Nodes[i].ID)
	}
	r.logf("%v lack the messages of this release", older)
	return older
}
