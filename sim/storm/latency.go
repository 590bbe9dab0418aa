package storm

import (
	"math/rand/v2"
	"slices"
	"time"
)

// One in distantZonesOdds runs has its zones in distant data centres.
const distantZonesOdds = 4

// drawLatencies returns the one-way latency between nodes, to which faults add: up to 75 ms between
// the first two zones, and up to 150 ms to the third. It returns nil in most runs.
func (r *run) drawLatencies() func(from, to string) time.Duration {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x666172)) // a separate stream leaves other choices unchanged
	if rng.IntN(distantZonesOdds) > 0 {
		return nil
	}
	r.distant = true
	near, third := time.Duration(1+rng.IntN(75))*time.Millisecond, time.Duration(1+rng.IntN(150))*time.Millisecond
	r.longestRoundTrip = 2 * max(near, third)
	r.logf("the zones are %v apart, and %v from the third", near, third)
	zones := map[string]string{}
	for _, n := range r.cluster.Nodes {
		zones[n.ID] = n.Zone
	}
	return func(from, to string) time.Duration {
		switch pair := []string{zones[from], zones[to]}; {
		case pair[0] == pair[1]:
			return 0
		case slices.Contains(pair, "c"):
			return third
		}
		return near
	}
}
