package admission

import (
	"cmp"
	"slices"

	"dynamo/internal/slicesx"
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

// checkDiskOwner checks that a's disk belongs to the member that a runs as, and that this member
// has not been removed since the disk was last used.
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
		// b has not met all members, so it may itself run from a snapshot with an outdated horizon.
		// If it admitted a, a would adopt b's epoch, and the true age of a's disk would be lost.
		return verdict{Code: unverified}
	}
	return verdict{}
}

// checkProcess checks that no other process has run as the member since a's disk was last used.
func checkProcess(a, b *credentials) verdict {
	ours, theirs := a.Self.Claim, b.Peer.Claim
	overtaken := theirs.Process != a.Process && theirs.Version >= ours.Version && theirs != ours
	overtaken = overtaken || b.Peer.BootSeen
	outdated := overtaken || missedEpochs(a, b)
	switch {
	case b.Peer.isMember() && outdated && !slices.Contains(b.Peer.Addresses, a.Address):
		return verdict{displaced, b.Node}
	case overtaken:
		return verdict{Code: renew}
	}
	return verdict{}
}

// missedEpochs reports whether a has data and is more than one garbage collection epoch behind b.
// Downtime alone puts a member at most one epoch behind, so the disk must be an old copy.
func missedEpochs(a, b *credentials) bool { return a.HasData && a.Epoch+1 < b.Epoch }

// refuseIfHasData returns a verdict with the given code if the node has data. A node without data
// has nothing to lose, and gets startOver instead, which needs no operator.
func (c *credentials) refuseIfHasData(code code) verdict {
	if !c.HasData {
		code = startOver
	}
	return verdict{Code: code}
}

// abandonsCluster reports whether node a should leave its cluster and adopt the different cluster
// of node b.
//
// It may do so if its cluster is unused, because nothing is lost. It may also do so if its cluster
// is partial ([cluster.Lineage.Partial]), which happens when members lose their disks and start
// while the others are unreachable. The writes that a accepted were then meant for b's cluster, so
// a keeps them, provided that their keyspaces exist there, and have not been created again.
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
	// If a's cluster has a majority of the founders, the decision depends only on the metadata, which is the same on
	// all of its nodes. If each node decided by its own data, those with little data would change sides and outvote
	// the rest.
	if (side{credentials: a}).hasMajority(side{b, []string{b.Node}}) {
		return a.fitsInto(b)
	}
	// If a keyspace has another ID in b's cluster, it was dropped there, and a would lose its data.
	return slicesx.All(a.Stored, func(name string) bool { return a.Keyspaces[name] != 0 && a.Keyspaces[name] == b.Keyspaces[name] })
}

// compareClusters ranks two different clusters. A node may abandon its cluster only for a cluster
// of higher rank.
func compareClusters(a, b cluster.Lineage) int {
	rank := cmp.Or(compareBools(a.Used, b.Used), compareBools(!a.Partial, !b.Partial))
	if rank != 0 || a.ID == b.ID {
		return rank
	}
	return cmp.Or(cmp.Compare(len(a.Members()), len(b.Members())), cmp.Compare(a.ID, b.ID))
}

// established reports whether a cluster is in use and not partial. Its nodes never abandon it for
// another cluster.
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
