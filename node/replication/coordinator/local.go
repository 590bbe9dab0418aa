package coordinator

import "context"

// Values of Response.Quorum.
const (
	ScopeLocal  = "local"
	ScopeGlobal = "global"
	// scopeMajority is that of a partial read whose R is more than the majority that has answered it. It tells a
	// client that a conditional write can still get its votes.
	scopeMajority = "majority"
)

// planRequest plans a client's get, put or delete. Unlike plan, it honors local quorums.
func (c *Coordinator) planRequest(ctx context.Context, generation uint64, keyspace string, key []byte, o Options) (requestPlan, error) {
	p, err := c.plan(generation, keyspace, key, o)
	if err != nil {
		return p, err
	}
	p.LocalR = o.R == QuorumLocal
	p.LocalW = o.W == QuorumLocal
	p.LocalR = p.LocalR || (p.Keyspace.LocalR && o.R == QuorumDefault)
	p.LocalW = p.LocalW || (p.Keyspace.LocalW && o.W == QuorumDefault)
	if !p.LocalR && !p.LocalW {
		return p, nil
	}
	self, _ := p.View.Member(c.settings.Self)
	p.Zone = self.Zone
	return p, nil
}

// quorumScope returns the value of Response.Quorum.
func quorumScope(askedLocal, metLocal bool) string {
	switch {
	case !askedLocal:
		return ""
	case metLocal:
		return ScopeLocal
	}
	return ScopeGlobal
}
