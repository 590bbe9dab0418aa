package mutants

// trash returns a mutant for each rule of the keyspace trash.
func trash() []Mutant {
	return []Mutant{
		drilled("undelete-after-lost-disks", "trash-not-repaired", "anti-entropy leaves out the trash", lost,
			before("node/cluster.View.Stored", "", "return v.present")),
		drilled("trash-follows-members", "trash-not-moved", "a leaving node does not transfer its trash", lost,
			before("node/cluster.View.StoredByID", "", "return v.KeyspaceByID(id)")),
		drilled("trash-keeps-hints", "trash-loses-hints", "hints of a keyspace in the trash are discarded", lost,
			before("node/replication/repair.Repairer.send", "ListEntry", "return nil")),
		drilled("undelete-after-isolated-purge", "undelete-unconfirmed", "an undelete ignores unreachable members", lost,
			after("node/cluster.State.syncAll", "Wait", "errs = nil")),
		drilled("drop-misses-creation", "drop-destroys-unseen-creation", "a drop also applies to a concurrent creation", lost,
			before("node/cluster.View.hold", "held", "return")),
		drilled("undelete-is-interrupted", "undelete-answers-404", "a keyspace is unknown until its undelete has finished", lost,
			never("node/cluster/keyspaces.Missing", "Restoring")),
		drilled("undelete-after-lost-disks", "undelete-ignores-losses", "an undelete ignores disks that were lost after the drop", lost,
			never("node/cluster.View.checkUndelete", "copies")),
		drilled("undelete-earlier-generation", "undelete-without-resolver", "an undelete does not restore the active resolver", lost,
			never("node/cluster.change.restore", "Active")),
		drilled("trash-counts-running-time", "trash-age-forgotten", "a restart begins the retention again", dropped,
			never("node/assembly/reconcile.trashCollector.load", "found")),
		drilled("undelete-after-isolated-purge", "trash-fills-disk", "a node keeps its trash although its disk is full", dropped,
			always("node/assembly/reconcile.trashCollector.makeRoom", "Guarded")),
		drilled("undelete-after-isolated-purge", "trash-purged-at-once", "a full disk purges the whole trash without waiting for the space", lost,
			never("node/assembly/reconcile.trashCollector.makeRoom", "reclaiming")),
	}
}
