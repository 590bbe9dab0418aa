package cluster

import (
	"encoding/hex"
	"maps"
	"slices"
	"strings"
)

// Lineage identifies a cluster. A single ID would not do, because several nodes of a new cluster may
// found it at the same time.
type Lineage struct {
	// ID names the cluster for operators. It is the ID of a disk, unless the cluster file has chosen
	// it. Any ID in Disks identifies the cluster too.
	ID string `json:"id"`
	// Disks maps every disk that the cluster has admitted to its member. The set only grows.
	Disks map[string]string `json:"disks"`
	// Founders are the initial members, in order.
	Founders []string `json:"founders"`
	// RestoredFrom lists the disks of the original cluster if an operator has declared this cluster
	// to be a restore or copy of it.
	RestoredFrom []string `json:"restored_from,omitempty"`
	// Partial means that some founder has never connected and that the membership was never changed.
	// The nodes cannot tell whether they are a new cluster, or empty disks cut off from an old one.
	Partial bool `json:"partial,omitempty"`
	// Used means that the cluster has stored data or was changed by an administrator.
	Used bool `json:"used,omitempty"`
}

// Lineage returns the identity of the cluster.
func (v *View) Lineage() Lineage {
	l := Lineage{ID: v.ClusterID(), Disks: make(map[string]string), Used: v.Used()}
	for disk, i := range v.identities {
		l.Disks[hex.EncodeToString(disk[:])] = i.Node
	}
	l.RestoredFrom = strings.Fields(string(v.doc.records[kindRestored].body))
	connected := l.Members()
	for _, m := range v.founders {
		l.Founders = append(l.Founders, m.ID)
		l.Partial = l.Partial || !connected[m.ID]
	}
	changed := len(v.Former) > 0 || slices.ContainsFunc(v.Members, func(m Member) bool { return m.Joined == 0 || m.Life > 0 })
	if changed || len(l.RestoredFrom) > 0 {
		l.Partial, l.Used = false, true
	}
	return l
}

// ClusterID returns [Lineage.ID], or "" before the node belongs to a cluster.
func (v *View) ClusterID() string { return string(v.doc.records[kindID].body) }

// Used reports whether some node has called [State.MarkUsed].
func (v *View) Used() bool { return v.doc.records[kindUsed].version > 0 }

// MarkUsed records that the cluster has content, so that its nodes do not abandon it for another.
func (s *State) MarkUsed() error {
	_, err := s.apply(func(c *change) error {
		c.raiseVersion(kindUsed, 1)
		return nil
	})
	return err
}

// Members returns the set of nodes that have had a disk in the cluster.
func (l Lineage) Members() map[string]bool {
	members := make(map[string]bool)
	for _, node := range l.Disks {
		members[node] = true
	}
	return members
}

// Has reports whether id identifies this cluster or the one that it was restored from.
func (l Lineage) Has(id string) bool {
	return l.ID == id || l.Disks[id] != "" || slices.Contains(l.RestoredFrom, id)
}

// SameCluster reports whether two nodes may merge their metadata and data. That is so if they know
// a common disk, or if they are parts of one first start or one restore that have not met yet.
func (l Lineage) SameCluster(o Lineage) bool {
	for disk := range o.Disks {
		if l.Disks[disk] != "" {
			return true
		}
	}
	members, overlap := l.Members(), false
	for _, node := range o.Disks {
		overlap = overlap || members[node]
	}
	bothPartial := l.Partial && o.Partial
	return l.sameOrigin(o) && (!overlap || bothPartial)
}

func (l Lineage) sameOrigin(o Lineage) bool {
	if len(l.RestoredFrom) == 0 && len(o.RestoredFrom) == 0 {
		return slices.Equal(l.Founders, o.Founders)
	}
	return slices.ContainsFunc(l.RestoredFrom, func(disk string) bool { return slices.Contains(o.RestoredFrom, disk) })
}

// sharesDisk reports whether both record sets know a common disk. Nodes record each other's disks
// when they connect, so this fails only for metadata from outside the cluster.
func (r records) sharesDisk(o records) bool {
	for key := range r {
		if _, ok := o[key]; ok && strings.HasPrefix(key, kindIdentity+"/") {
			return true
		}
	}
	return false
}

// restored returns the records of a new cluster with the members and keyspaces of r.
func (r records) restored() records {
	out := maps.Clone(r)
	var disks []string
	for key := range r {
		switch kind, name, _ := strings.Cut(key, "/"); kind {
		case kindIdentity:
			disks = append(disks, name)
			delete(out, key)
		case kindID:
			if r[key].writer != "" { // a chosen ID stays, because the cluster file still names it
				delete(out, key)
			}
		case kindProcess, kindRetired, kindEpoch, kindHorizon:
			delete(out, key)
		}
	}
	slices.Sort(disks)
	out[kindRestored] = record{version: uint64(len(disks)), body: []byte(strings.Join(disks, " "))}
	return out
}
