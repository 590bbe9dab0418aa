package admission

import (
	"cmp"
	"maps"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/config"
)

// With auto_join, a node that is refused as a non-member adds a joinRequest to its credentials. A
// member that has the setting too then runs the join that an administrator would run.
//
// A process stops asking once any peer has admitted it. Otherwise a decommissioned node would join
// again as soon as it was removed.

// requestRounds is the number of probe rounds after which a request to join expires, unless it is repeated.
const requestRounds = 2

// joinRequest describes the member that a node wants to become.
type joinRequest struct {
	Zone   string `json:"zone"`
	Weight int    `json:"weight"`
	HTTP   string `json:"http"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
}

func (c *Controller) autoJoin() bool { return c.opts.File.AutoJoin && c.opts.File.HasSecret() }

// joinRequest returns this node's request to join, or nil. c.mu must be held.
func (c *Controller) joinRequest() *joinRequest {
	refusedAsNonMember := c.mu.quarantine.Code == notMember || c.mu.quarantine.Code == removed
	if !c.autoJoin() || c.mu.wasAdmitted || !refusedAsNonMember {
		return nil
	}
	n, _ := c.opts.File.Node(c.opts.Self)
	return &joinRequest{Zone: cmp.Or(c.opts.Zone, n.Zone), Weight: n.Weight, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip}
}

// joinAdvice returns a suffix for the quarantine message of a node that asks to join. c.mu must be held.
func (c *Controller) joinAdvice() string {
	if c.joinRequest() == nil {
		return ""
	}
	return "; auto_join does that as soon as all members are reachable"
}

// JoinRequests returns the running nodes that have asked to join and may do so without an operator.
func (c *Controller) JoinRequests() []cluster.Member {
	if !c.autoJoin() || c.Refusal() != nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []cluster.Member
	for _, id := range slices.Sorted(maps.Keys(c.mu.applicants)) {
		a := c.mu.applicants[id]
		if a.Join == nil || a.idle > requestRounds || !mayJoin(a.credentials, a.verdict, c.opts.State.View().Lineage()) {
			continue
		}
		n := config.Node{ID: id, Zone: a.Join.Zone, Weight: a.Join.Weight, HTTP: a.Join.HTTP, Peer: a.Join.Peer, Gossip: a.Join.Gossip}
		if config.ValidateNode(n) == nil {
			out = append(out, cluster.NewMember(n))
		}
	}
	return out
}

// mayJoin reports whether a node with the verdict v can be added without giving up data that the
// cluster relies on. Its disk must be empty, or its own from before a removal: the cluster has
// restored those replicas elsewhere.
func mayJoin(a *credentials, v verdict, ours cluster.Lineage) bool {
	if a.ClusterID != "" && !ours.Has(a.ClusterID) {
		return false
	}
	if a.Empty {
		return v.Code == notMember
	}
	return v.Code == removed && a.Owner == a.Node && a.Cluster.SameCluster(ours)
}
