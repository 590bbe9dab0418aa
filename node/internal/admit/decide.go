package admit

import (
	"cmp"
	"slices"

	"dynamo/node/cluster"
)

// checkAdmission returns the verdict on node a, given what its peer b knows.
func checkAdmission(a, b *credentials) verdict {
	switch {
	case b.Peer.SetAside:
		return verdict{Code: setAside}
	case a.Empty:
		return checkEmptyDisk(a, b)
	case b.Empty:
		return verdict{}
	case !a.Cluster.SameCluster(b.Cluster):
		if abandonsCluster(a, b) {
			return verdict{Code: startOver}
		}
		return verdict{foreign, b.Node}
	case a.Peer.Status == cluster.Removed && b.Peer.Status == cluster.Removed:
		// Each side of a network partition has removed the other. Neither removal is more valid.
		return verdict{foreign, b.Node}
	case b.Peer.RunningAt != "":
		return verdict{duplicate, b.Peer.RunningAt}
	}
	member := a.Self
	if b.Peer.Version > member.Version {
		member = b.Peer.MemberState
	}
	return cmp.Or(checkDiskOwner(a, member), checkDiskAge(a, b), checkProcess(a, b))
}

func checkEmptyDisk(a, b *credentials) verdict {
	switch {
	case b.Empty:
		return verdict{Code: notYet}
	case a.ClusterID != "" && !b.Cluster.Has(a.ClusterID):
		return verdict{clusterNotFound, a.ClusterID}
	case !b.Peer.isMember():
		return verdict{Code: notMember}
	case b.Peer.RunningAt != "":
		return verdict{duplicate, b.Peer.RunningAt}
	case a.Source != b.Process:
		return verdict{Code: notYet}
	}
	return verdict{}
}

// checkDiskOwner checks that the disk was filled for the current life of the member.
func checkDiskOwner(a *credentials, member cluster.MemberState) verdict {
	switch {
	case a.Owner != a.Node:
		return verdict{wrongNode, a.Owner}
	case member.Status == "":
		return a.refuseIfHasData(notMember)
	case member.Status == cluster.Removed:
		return verdict{Code: removed}
	case a.Life < member.Life:
		return a.refuseIfHasData(earlierLife)
	}
	return verdict{}
}

// checkDiskAge checks that the disk has seen all deletes whose tombstones were collected.
func checkDiskAge(a, b *credentials) verdict {
	switch {
	case a.Epoch < b.Horizon:
		return a.refuseIfHasData(stale)
	case missedEpochs(a, b) && !b.MetAll:
		// b may be a snapshot too, and its metadata would make a look as young as b.
		return verdict{Code: unverified}
	}
	return verdict{}
}

// checkProcess checks that no other process has run as the member since a's disk was last used.
func checkProcess(a, b *credentials) verdict {
	ours, theirs := a.Self.Claim, b.Peer.Claim
	overtaken := theirs.Process != a.Process && theirs.Version >= ours.Version && theirs != ours
	overtaken = overtaken || b.Peer.BootSeen
	switch {
	case b.Peer.isMember() && (overtaken || missedEpochs(a, b)) && !slices.Contains(b.Peer.Addresses, a.Address):
		return verdict{displaced, b.Node}
	case overtaken:
		return verdict{Code: renew}
	}
	return verdict{}
}

// missedEpochs reports whether the disk of a is further behind than downtime can explain.
func missedEpochs(a, b *credentials) bool { return a.HasData && a.Epoch+1 < b.Epoch }

// refuseIfHasData returns a verdict that needs an operator only if there is data to lose.
func (c *credentials) refuseIfHasData(code code) verdict {
	if !c.HasData {
		code = startOver
	}
	return verdict{Code: code}
}

// abandonsCluster reports whether a abandons its cluster for the foreign cluster of b.
//
// An unused cluster has nothing to lose. A partial one arises when members lose their disks and
// start while the others are unreachable. Its writes were meant for the cluster of b, so the node
// takes them along if their keyspaces exist there.
func abandonsCluster(a, b *credentials) bool {
	switch {
	case b.Quarantine.Code != admitted, a.ClusterID != "" && !b.Cluster.Has(a.ClusterID):
		return false
	case compareClusters(a.Cluster, b.Cluster) >= 0:
		return false
	case !a.Cluster.Used:
		return true
	case !a.Cluster.Partial || !b.Peer.isMember():
		return false
	}
	// A minority has missed a drop like any node behind a network partition. A majority may be a
	// real cluster, which a foreign disk must not be able to empty.
	minority := 2*len(a.Cluster.Members()) < len(a.Cluster.Founders)
	return !slices.ContainsFunc(a.Stored, func(name string) bool {
		id, known := b.Keyspaces[name]
		return a.Keyspaces[name] == 0 || !known || id != a.Keyspaces[name] && !minority
	})
}

// compareClusters orders foreign clusters. Only the lesser one may yield.
func compareClusters(a, b cluster.Lineage) int {
	rank := cmp.Or(compareBools(a.Used, b.Used), compareBools(!a.Partial, !b.Partial))
	if rank != 0 || a.ID == b.ID {
		return rank
	}
	return cmp.Or(cmp.Compare(len(a.Members()), len(b.Members())), cmp.Compare(a.ID, b.ID))
}

// established reports whether a cluster is never abandoned for another.
func established(l cluster.Lineage) bool { return l.Used && !l.Partial }

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
