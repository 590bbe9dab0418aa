package mutants

// admission returns at least one mutant for each rule of admitting clusters, disks and processes.
func admission() []Mutant {
	const (
		decide   = "node/internal/admit/decide.go"
		status   = "node/internal/admit/status.go"
		vote     = "node/internal/admit/vote.go"
		setAside = "node/membership/setaside.go"

		isolated = "nothing crosses between clusters"
		reported = "a suspect node is quarantined and reports the reason"
		heals    = "a lost disk needs no operator"
	)
	return []Mutant{
		guarded("foreign-cluster-merges", "clusters with the same file are one cluster", isolated,
			or("node/cluster/lineage.go", "!overlap")),
		guarded("partial-cluster-stays", "a wiped node keeps the cluster that it founded alone", heals,
			or(decide, "!a.Cluster.Partial")),
		guarded("any-cluster-adopted", "an empty node picks one of two clusters", reported,
			unless(status, "established(k.Cluster)")),
		guarded("pinned-node-founds", "an empty node founds a cluster despite cluster_id", reported,
			unless(status, `c.opts.File.ID != ""`)),
		guarded("outvoted-node-serves", "a node of another cluster keeps serving", reported,
			unless(vote, "len(a.nodes) > len(b.nodes)")),
		guarded("old-disk-outvotes", "one old disk quarantines a new cluster's majority", reported,
			or(vote, "!b.hasMajority(a)")),
		guarded("restore-ignored", "a restored cluster accepts disks of the original", lost,
			unless("node/internal/admit/controller.go", "o.Disk.Restored()")),
		guarded("copy-dials-original", "a copy dials the addresses on its disk", isolated,
			or("node/internal/admit/addresses.go", "c.mu.local.Distrusted[id] != m.Peer")),
		guarded("duplicate-admitted", "a second process replaces one that still answers", reported,
			or("node/internal/admit/greet.go", "!c.opts.State.Reachable(h.Node)")),
		guarded("duplicate-forgotten", "a clone takes over after a restart", reported,
			unless(status, `c.mu.local.DuplicateOf != ""`)),
		guarded("old-copy-takes-over", "a snapshot is admitted at any address", reported,
			unless(decide, "!slices.Contains(b.Peer.Addresses, a.Address)")),
		guarded("any-disk-fits", "a node runs on the disk of another member", reported,
			unless(decide, "a.Owner != a.Node")),
		guarded("removed-disk-taken", "a removed node comes back with its old disk", reported,
			unless(decide, "a.Life < member.Life")),
		guarded("snapshot-reuses-dots", "a snapshot that starts alone keeps its incarnation", lost,
			unless("node/internal/admit/run.go", "c.opts.Disk.Resumed()")),
		guarded("horizon-stays", "a disk from before garbage collection is admitted", returns,
			unless("node/repair/settle.go", "r.mayCollect(keys)")),
		guarded("snapshot-admits-snapshot", "a snapshot decides on the age of an older one", reported,
			unless(decide, "!b.MetAll")),
		guarded("foreign-data-discarded", "join sets a foreign database aside without --discard-data", reported,
			unless(setAside, "db.Foreign")),
		guarded("last-copy-set-aside", "join sets the last copy of a partition aside", reported,
			unless(setAside, "c.LostPartitions > 0")),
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
