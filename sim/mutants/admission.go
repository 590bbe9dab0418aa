package mutants

// admission returns at least one mutant for each rule of admitting clusters, disks and processes.
func admission() []Mutant {
	const (
		isolated = "nothing crosses between clusters"
		reported = "a suspect node is quarantined and reports the reason"
		heals    = "a lost disk needs no operator"
	)
	return []Mutant{
		scripted("foreign-disk", "foreign-cluster-merges", "clusters with the same file are one cluster", isolated,
			always("node/cluster.Lineage.SameCluster", "overlap#2")),
		scripted("wiped-in-partition", "partial-cluster-stays", "a wiped node keeps the cluster that it founded alone", heals,
			always("node/cluster/admission.abandonsCluster", "Partial")),
		scripted("two-clusters", "any-cluster-adopted", "an empty node picks one of two clusters", reported,
			never("node/cluster/admission.Controller.chooseSource", "established")),
		scripted("wiped-half-meets-two-clusters", "metadata-discarded-early", "a node with data adopts whichever of two clusters remains", lost,
			never("node/cluster/admission.Controller.checkStartOver", "mayBeSource")),
		scripted("pinned", "pinned-node-founds", "an empty node founds a cluster despite cluster_id", reported,
			never("node/cluster/admission.founding.isForbidden", "hasClusterID")),
		scripted("foreign-disk", "outvoted-node-serves", "a node of another cluster keeps serving", reported,
			never("node/cluster/admission.outweighs", "nodes")),
		scripted("old-disk-meets-majority", "old-disk-outvotes", "one old disk quarantines a new cluster's majority", reported,
			always("node/cluster/admission.outweighs", "hasMajority")),
		scripted("disk-outlives-restore", "restore-ignored", "a restored cluster accepts disks of the original", lost,
			never("node/cluster/admission.Open", "Restored")),
		scripted("copy-with-own-file", "copy-dials-original", "a copy dials the addresses on its disk", isolated,
			always("node/cluster/admission.Controller.candidates", "Distrusted")),
		scripted("clone", "duplicate-admitted", "a second process replaces one that still answers", reported,
			always("node/cluster/admission.Controller.findOtherProcess", "Reachable")),
		scripted("clone", "duplicate-forgotten", "a clone takes over after a restart", reported,
			never("node/cluster/admission.Controller.findQuarantine", "DuplicateOf")),
		scripted("old-clone", "old-copy-takes-over", "a snapshot is admitted at any address", reported,
			never("node/cluster/admission.checkProcess", "Contains")),
		scripted("swapped-disks", "any-disk-fits", "a node runs on the disk of another member", reported,
			never("node/cluster/admission.checkDiskOwner", "Owner")),
		scripted("disk-of-earlier-life", "removed-disk-taken", "a removed node comes back with its old disk", reported,
			never("node/cluster/admission.checkDiskOwner", "Life")),
		scripted("young-snapshot", "snapshot-reuses-dots", "a snapshot that starts alone keeps its incarnation", lost,
			never("node/cluster/admission.endSurvey", "mayReuseDots")),
		scripted("old-volume", "horizon-stays", "a disk from before garbage collection is admitted", returns,
			never("node/replication/repair.collector.settleRound", "mayCollect")),
		scripted("two-old-snapshots", "snapshot-admits-snapshot", "a snapshot decides on the age of an older one", reported,
			never("node/cluster/admission.checkDiskAge", "MetAll")),
		scripted("foreign-disk", "foreign-data-discarded", "join sets a foreign database aside without --discard-data", reported,
			never("node/replication/membership.Mover.planSetAside", "Foreign")),
		scripted("removal-is-rolled-back", "join-changes-nothing", "join does not readmit a node that alone remembers its removal", reported,
			after("node/cluster/admission.Controller.RefusedDatabase", "MemberState", "knowsRemoval = true")),
		scripted("last-copies", "last-copy-set-aside", "join sets the last copy of a partition aside", reported,
			never("node/replication/membership.Mover.planSetAside", "LostPartitions")),
	}
}
