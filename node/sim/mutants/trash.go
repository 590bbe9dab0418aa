package mutants

// trash returns a mutant for each rule of the keyspace trash.
func trash() []Mutant {
	return []Mutant{
		guarded("trash-not-repaired", "anti-entropy leaves out the trash", lost,
			before("node/cluster.View.Stored", "", "return v.present")),
		guarded("trash-not-moved", "a leaving node does not transfer its trash", lost,
			before("node/cluster.View.StoredByID", "", "return v.KeyspaceByID(id)")),
		guarded("trash-loses-hints", "hints of a keyspace in the trash are discarded", lost,
			before("node/repair.Repairer.send", "ListEntry", "return nil")),
		guarded("undelete-unconfirmed", "an undelete ignores unreachable members", lost,
			after("node/cluster.State.syncAll", "Wait", "errs = nil")),
		guarded("drop-destroys-unseen-creation", "a drop also applies to a concurrent creation", lost,
			before("node/cluster.View.hold", "held", "return")),
		guarded("undelete-answers-404", "a keyspace is unknown until its undelete has finished", lost,
			never("node/internal/requests/keyspaces.Missing", "Restoring")),
		guarded("undelete-ignores-losses", "an undelete ignores disks that were lost after the drop", lost,
			never("node/cluster.View.checkUndelete", "copies")),
		guarded("undelete-without-resolver", "an undelete does not restore the active resolver", lost,
			never("node/cluster.change.restore", "Active")),
		guarded("trash-age-forgotten", "a restart begins the retention again", dropped,
			never("node/internal/assembly/reconcile.trashCollector.load", "found")),
		guarded("trash-fills-disk", "a node keeps its trash although its disk is full", dropped,
			always("node/internal/assembly/reconcile.trashCollector.makeRoom", "Guarded")),
		guarded("trash-purged-at-once", "a full disk purges the whole trash without waiting for the space", lost,
			never("node/internal/assembly/reconcile.trashCollector.makeRoom", "reclaiming")),
	}
}
