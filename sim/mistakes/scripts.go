package mistakes

import "time"

// Scripts returns fixed plans by name, each for one rule of admission. In addition to the
// invariants, they check what the nodes report.
func Scripts() map[string]Plan {
	do := func(kind Kind, machines ...string) Step {
		return Step{Kind: kind, Machines: machines, Pause: 5 * time.Second}
	}
	expect := func(text string, machines ...string) Step { return Step{Kind: Expect, Machines: machines, Text: text} }
	ready := func(machines ...string) Step { return expect("", machines...) }
	attended := func(steps ...Step) Plan { return Plan{Nodes: 3, Steps: steps} }
	unattended := func(steps ...Step) Plan { return Plan{Nodes: 3, Steps: steps, Unattended: true} }
	return map[string]Plan{
		"foreign-disk": attended(do(Foreign, "n3"), expect("another cluster", "n3"), ready("n1", "n2"),
			do(Join, "n3"), expect("--discard-data", "n3")),
		"wiped-in-partition":    unattended(do(Partition, "n3"), do(Wipe, "n3"), do(Found, "n3"), do(Start), ready("n3")),
		"disks-after-partition": unattended(do(Partition, "n3"), Step{Kind: Heal}, do(ReplaceDisk, "n3", "n2", "n1")),
		"two-wiped-first":       unattended(do(Crash, "n1"), do(Wipe, "n2", "n3"), expect("waits for n1", "n2", "n3")),
		"two-have-founded":      unattended(do(Crash, "n1"), do(Wipe, "n2", "n3"), do(Found, "n2", "n3"), ready("n2", "n3")),
		"old-disk-meets-majority": attended(do(Crash, "n3"), do(Wipe, "n1", "n2"), do(Found, "n1", "n2"), do(Foreign, "n3"),
			expect("another cluster", "n3"), ready("n1", "n2")),
		"old-disks-start-first": {Nodes: 5, Steps: []Step{
			do(Crash, "n4", "n5"), do(Wipe, "n1", "n2", "n3"), do(Found, "n1", "n2", "n3"),
			do(Crash, "n1", "n2", "n3"), do(Foreign, "n4", "n5"),
			{Kind: Start, Machines: names(3), Gap: 3 * time.Second},
		}},
		// n1 and n2 could keep their new writes in the cluster of n4, but not in that of n3.
		"wiped-half-meets-two-clusters": {Nodes: 4, Steps: []Step{
			do(Partition, "n1", "n2"), do(Wipe, "n1", "n2"), do(Found, "n1", "n2"), do(Foreign, "n3"), do(Start), do(Heal), do(Wipe, "n4"),
		}},
		"new-nodes-first": attended(Step{Kind: Grow, Gap: 4 * time.Second}, expect("dynamo cluster join", "n4", "n5"), ready("n1", "n2", "n3")),
		"two-clusters":    attended(do(Crash, "n3"), do(Foreign, "n2"), do(Wipe, "n3"), expect("two clusters", "n3")),
		"pinned": unattended(do(Pin, "n1"), do(Partition, "n3"), do(Wipe, "n3"), expect("waiting for cluster", "n3"),
			do(Foreign, "n3"), expect("does not match cluster_id", "n3"), do(Wipe, "n3")),
		"disk-outlives-restore": attended(do(Join, "n4"), do(Purge), do(Restore, "n1", "n2", "n3"),
			expect("another cluster", "n4"), ready("n1", "n2", "n3")),
		"whole-restore": unattended(do(Collect), Step{Kind: Restore, Machines: names(3), Gap: 3 * time.Second}),
		"copy-with-own-file": unattended(do(Crash, "n1"), do(Snapshot), do(Staging, "n1"), ready("x1"),
			do(Restart, "x1"), ready("x1")),
		"clone": attended(do(Snapshot), do(Clone, "n1"), expect("already running at n1:2", "x1"), ready("n1"),
			do(Crash, "n1"), do(Restart, "x1"), expect("already running", "x1")),
		"old-clone":      attended(do(ColdSnapshot), do(Crash, "n1"), do(Clone, "n1"), expect("old copy", "x1")),
		"swapped-disks":  attended(do(Swap, "n1", "n2"), expect("directory of node n2", "n1"), ready("n3")),
		"young-snapshot": unattended(do(ColdSnapshot), do(Start), do(Partition, "n1"), do(Rollback, "n1"), do(Start)),
		"long-downtime":  unattended(do(Collect), do(Crash, "n3"), do(Start), do(Start), do(Start, "n3"), do(Collect)),
		"old-volume":     attended(do(Wipe, "n3"), do(Collect), do(Remount, "n3"), expect("older than garbage collection", "n3")),
		"two-old-snapshots": attended(do(Start), do(Snapshot), do(Crash, "n1", "n3"), do(Rollback, "n2"),
			Step{Kind: Rollback, Machines: []string{"n3"}, Age: 1, Pause: 3 * time.Second}, expect("checked against all members", "n3")),
		"removed-disk": {Nodes: 4, Steps: []Step{
			do(Crash, "n4"), do(Remove, "n4"), do(Start, "n4"), expect("was removed", "n4"), do(Join, "n4"), do(Start), ready("n4"),
		}},
		"disk-of-earlier-life": {Nodes: 4, Steps: []Step{
			do(Crash, "n4"), do(Remove, "n4"), do(Wipe, "n4"), do(Join, "n4"), do(Start), do(Remount, "n4"),
			expect("before it was removed", "n4"),
		}},
		"left-and-joined": {Nodes: 4, Unattended: true, Steps: []Step{
			do(Leave, "n4"), do(Start), expect("was removed", "n4"), do(Join, "n4"), do(Restart, "n4"), ready("n4"),
		}},
		"clone-took-over": attended(Step{Kind: Snapshot}, Step{Kind: CopyOver, Machines: []string{"n2", "n1"}}, do(Clone, "n1"),
			expect("directory of node n2", "n1"), ready("x1")),
		"join-via-clone": {Nodes: 5, Steps: []Step{
			do(Restore, "n1", "n2"), do(Clone, "n1"), expect("another cluster", "n1", "n2"), ready("x1"),
		}},
		"restore-of-replaced-node": {Nodes: 5, Steps: []Step{
			do(Replace, "n4"), do(Start), expect("was removed", "n4"), do(Restore, "n1", "n2", "n3", "n4"),
			expect("another cluster", "n5"),
		}},
		"all-quarantined": attended(do(Collect), do(CopyOver, "n3", "n2"), do(Rollback, "n1", "n3"),
			expect("all members are quarantined", "n1", "n2", "n3")),
		"all-quarantined-or-empty": attended(do(Collect), do(Rollback, "n2"), do(CopyOver, "n3", "n1"), do(Wipe, "n3"),
			expect("all members are quarantined", "n1", "n2")),
		// Only the removed n4 knows that the other disks are old.
		"all-old-beside-removed": {Nodes: 4, Steps: []Step{
			do(Collect), do(Leave, "n4"), do(Start), do(Rollback, "n1", "n2", "n3"), expect("all members are quarantined", "n1", "n2", "n3"),
		}},
		// n4 has handed over its data, and only it remembers that it has left.
		"removal-is-rolled-back": {Nodes: 4, Steps: []Step{
			do(Leave, "n4"), do(Start), do(Crash, "n1", "n2", "n3"), do(Rollback, "n1", "n2", "n3"), expect("was removed", "n4"),
			do(Join, "n4"), ready("n4"),
		}},
		"last-copies": {Nodes: 4, Steps: []Step{
			do(Collect), do(Rollback, "n1", "n2", "n3"), do(Join, "n1"), expect("older than garbage collection", "n1"),
		}},
	}
}
