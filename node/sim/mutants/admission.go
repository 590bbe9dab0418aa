package mutants

// admission returns at least one mutant for each rule of admitting clusters, disks and processes.
func admission() []Mutant {
	const (
		isolated = "nothing crosses between clusters"
		reported = "a suspect node is quarantined and reports the reason"
		heals    = "a lost disk needs no operator"
	)
	return []Mutant{
		guarded("foreign-cluster-merges", "clusters with the same file are one cluster", isolated,
			always("node/cluster.Lineage.SameCluster", "overlap#2")),
		guarded("partial-cluster-stays", "a wiped node keeps the cluster that it founded alone", heals,
			always("node/internal/cluster/peercheck.abandonsCluster", "Partial")),
		guarded("any-cluster-adopted", "an empty node picks one of two clusters", reported,
			never("node/internal/cluster/peercheck.Controller.chooseSource", "established")),
		guarded("pinned-node-founds", "an empty node founds a cluster despite cluster_id", reported,
			never("node/internal/cluster/peercheck.Controller.chooseSource", "File")),
		guarded("outvoted-node-serves", "a node of another cluster keeps serving", reported,
			never("node/internal/cluster/peercheck.outweighs", "nodes")),
		guarded("old-disk-outvotes", "one old disk quarantines a new cluster's majority", reported,
			always("node/internal/cluster/peercheck.outweighs", "hasMajority")),
		guarded("restore-ignored", "a restored cluster accepts disks of the original", lost,
			never("node/internal/cluster/peercheck.Open", "Restored")),
		guarded("copy-dials-original", "a copy dials the addresses on its disk", isolated,
			always("node/internal/cluster/peercheck.Controller.candidates", "Distrusted")),
		guarded("duplicate-admitted", "a second process replaces one that still answers", reported,
			always("node/internal/cluster/peercheck.Controller.findOtherProcess", "Reachable")),
		guarded("duplicate-forgotten", "a clone takes over after a restart", reported,
			never("node/internal/cluster/peercheck.Controller.findQuarantine", "DuplicateOf")),
		guarded("old-copy-takes-over", "a snapshot is admitted at any address", reported,
			never("node/internal/cluster/peercheck.checkProcess", "Contains")),
		guarded("any-disk-fits", "a node runs on the disk of another member", reported,
			never("node/internal/cluster/peercheck.checkDiskOwner", "Owner")),
		guarded("removed-disk-taken", "a removed node comes back with its old disk", reported,
			never("node/internal/cluster/peercheck.checkDiskOwner", "Life")),
		guarded("snapshot-reuses-dots", "a snapshot that starts alone keeps its incarnation", lost,
			never("node/internal/cluster/peercheck.Controller.endSurvey", "Resumed")),
		guarded("horizon-stays", "a disk from before garbage collection is admitted", returns,
			never("node/repair.collector.settleRound", "mayCollect")),
		guarded("snapshot-admits-snapshot", "a snapshot decides on the age of an older one", reported,
			never("node/internal/cluster/peercheck.checkDiskAge", "MetAll")),
		guarded("foreign-data-discarded", "join sets a foreign database aside without --discard-data", reported,
			never("node/membership.Mover.planSetAside", "Foreign")),
		guarded("last-copy-set-aside", "join sets the last copy of a partition aside", reported,
			never("node/membership.Mover.planSetAside", "LostPartitions")),
	}
}

// Scripts names the script of package mistakes that catches each mutant of admission.
func Scripts() map[string]string {
	return map[string]string{
		"foreign-cluster-merges":   "foreign-disk",
		"partial-cluster-stays":    "wiped-in-partition",
		"any-cluster-adopted":      "two-clusters",
		"pinned-node-founds":       "pinned",
		"outvoted-node-serves":     "foreign-disk",
		"old-disk-outvotes":        "old-disk-meets-majority",
		"restore-ignored":          "disk-outlives-restore",
		"copy-dials-original":      "copy-with-own-file",
		"duplicate-admitted":       "clone",
		"duplicate-forgotten":      "clone",
		"old-copy-takes-over":      "old-clone",
		"any-disk-fits":            "swapped-disks",
		"removed-disk-taken":       "disk-of-earlier-life",
		"snapshot-reuses-dots":     "young-snapshot",
		"horizon-stays":            "old-volume",
		"snapshot-admits-snapshot": "two-old-snapshots",
		"foreign-data-discarded":   "foreign-disk",
		"last-copy-set-aside":      "last-copies",
	}
}
