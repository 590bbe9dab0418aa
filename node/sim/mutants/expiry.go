package mutants

import "dynamo/node/sim/history"

// expiry returns a mutant for each rule of expiring values.
func expiry() []Mutant {
	const (
		clock   = "node/clock/expiry.go"
		sweep   = "node/store/expiry.go"
		expires = history.Expires
	)
	return []Mutant{
		guarded("expiry-by-midpoint", "values expire by the midpoint of two clocks", expires,
			before(clock, "return a.extrapolate(own).Add(-a.spread)", "return a.extrapolate(own)")),
		guarded("deadline-by-midpoint", "deadlines count from the midpoint of two clocks", expires,
			before(clock, "return unixMs(now.Add(ttl", "now = c.Now()")),
		guarded("sweep-without-majority", "a node drops values by its own clock alone", expires,
			unless(clock, "!a.majorityRead")),
		guarded("sweep-after-jump", "a node drops values right after the time has jumped", expires,
			unless(clock, "previous.majorityRead")),
		guarded("reads-wait-for-sweep", "reads show an expired value until it is dropped", expires,
			before("node/coordinator/expiry.go", "return p.policy.Visible(o, p.nowMs)", "return o")),
		guarded("sweep-removes-record", "a replica forgets an expired key instead of keeping a marker", expires,
			before(sweep, "r.Object = r.Object.Expire(nowMs)", "return Record{}, nil")),
		guarded("sweep-leaves-no-marker", "an expired lww winner stops hiding older values", expires,
			before(sweep, "return r, nil", "r.Object = r.Object.WithoutMarkers()")),
		guarded("deadlines-lost-at-restart", "values from before a restart are not swept", expires,
			unless(sweep, "s.Format3()")),
		guarded("markers-fill-key", "expired siblings count toward the sibling limit", expires,
			before("node/replica/expiry.go", "return o.Expire(r.opts.Clock.ReclaimMs())", "return o")),
		guarded("collapse-extends-life", "garbage collection collapses siblings with different deadlines", expires,
			unless("node/conflict/collapse.go", "d.NextMs != d.LastMs")),
		guarded("expired-ancestor", "a write after an expiry has the expired value in its history", expires,
			before("node/internal/replay/expiry.go", "if len(o.Versions) == 1 &&", "return t")),
	}
}
