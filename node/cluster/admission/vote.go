package admission

import (
	"slices"
	"strings"

	"dynamo/node/cluster"
)

// vote decides whether this node is in the wrong cluster. It returns the verdict foreign if, among the nodes that
// it dials, those of one other cluster outweigh those of its own. c.mu must be held.
func (c *Controller) vote(v *cluster.View) verdict {
	if c.findContact(foreign) == nil {
		return verdict{}
	}
	ours := side{
		credentials: &credentials{Cluster: v.Lineage(), Keyspaces: v.KeyspaceIDs(), ClusterID: c.opts.File.ID},
		nodes:       []string{c.opts.Self},
	}
	var others []*contact
	for _, k := range c.sortedContacts() {
		switch {
		case k.Empty:
		case k.verdict.Code != foreign:
			ours.nodes = append(ours.nodes, k.Node)
		case k.dialled && k.Cluster.Used:
			others = append(others, k)
		}
	}
	for _, k := range others {
		if theirs := sideOf(k, others); outweighs(theirs, ours) {
			return verdict{foreign, strings.Join(theirs.nodes, ", ")}
		}
	}
	return verdict{}
}

// side is one of two clusters that have met.
type side struct {
	// credentials are those of any of its nodes.
	*credentials
	// nodes have been seen running in this cluster.
	nodes []string
}

// sideOf returns the cluster of k, with those of the contacts that belong to it.
func sideOf(k *contact, contacts []*contact) side {
	s := side{credentials: k.credentials}
	for _, o := range contacts {
		if o == k || o.Cluster.SameCluster(k.Cluster) {
			s.nodes = append(s.nodes, o.Node)
		}
	}
	return s
}

// outweighs reports whether the nodes of b must stop serving because of a. It is never true in both
// directions.
//
// The side with more nodes wins. However, a partial cluster ([cluster.Lineage.Partial]) may consist
// of members that have lost their disks. Without a majority, it therefore loses against any node of
// a complete cluster. It also does not win if its nodes are about to adopt the complete cluster.
func outweighs(a, b side) bool {
	switch {
	case b.Cluster.Partial && !a.Cluster.Partial && !b.hasMajority(a):
		return true
	case a.Cluster.Partial && !b.Cluster.Partial && !a.standsAgainst(b):
		return false
	}
	return len(a.nodes) > len(b.nodes)
}

// standsAgainst reports whether s is a partial cluster that keeps serving beside o: it is in use, has a majority of
// its founders, and cannot adopt o without losing a keyspace.
func (s side) standsAgainst(o side) bool {
	return s.Cluster.Partial && s.Cluster.Used && s.hasMajority(o) && !s.fitsInto(o.credentials)
}

// hasMajority reports whether most founders of the partial cluster s belong to it. Only founders
// that o knows count, so that new nodes that start before the members of o cannot outvote them.
func (s side) hasMajority(o side) bool {
	ours, theirs := s.Cluster.Members(), o.Cluster.Members()
	shared, held := 0, 0
	for _, id := range s.Cluster.Founders {
		if !theirs[id] && !slices.Contains(o.Cluster.Founders, id) {
			continue
		}
		shared++
		if slices.Contains(s.nodes, id) || (ours[id] && !slices.Contains(o.nodes, id)) {
			held++
		}
	}
	return 2*held > shared
}

// fitsInto reports whether all nodes of c's cluster could adopt the cluster of o and keep their
// keyspaces.
func (c *credentials) fitsInto(o *credentials) bool {
	for name, id := range c.Keyspaces {
		if id == 0 || id != o.Keyspaces[name] {
			return false
		}
	}
	return c.ClusterID == "" || o.Cluster.Has(c.ClusterID)
}
