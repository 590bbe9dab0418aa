package mutants

// trash returns a mutant for each rule of the keyspace trash.
func trash() []Mutant {
	const (
		undelete  = "node/cluster/undelete.go"
		collector = "node/internal/trash/trash.go"
	)
	return []Mutant{
		guarded("trash-not-repaired", "anti-entropy leaves out the trash", lost,
			before("node/cluster/trash.go", "return v.stored }", "return v.present")),
		guarded("trash-not-moved", "a leaving node does not transfer its trash", lost,
			before("node/cluster/trash.go", "k, ok := v.storedByID[id]", "return v.KeyspaceByID(id)")),
		guarded("trash-loses-hints", "hints of a keyspace in the trash are discarded", lost,
			before("node/repair/repair.go", "entries := []wire.ListEntry{", "return nil")),
		guarded("undelete-unconfirmed", "an undelete ignores unreachable members", lost,
			before(undelete, "failed := make(map[string]error)", "errs = nil")),
		guarded("drop-destroys-unseen-creation", "a drop also applies to a concurrent creation", lost,
			before("node/cluster/creation.go", "d.held = true", "return")),
		guarded("undelete-answers-404", "a keyspace is unknown until its undelete has finished", lost,
			unless("node/coordinator/trash.go", "v.Restoring(name)")),
		guarded("undelete-ignores-losses", "an undelete ignores disks that were lost after the drop", lost,
			unless(undelete, "len(lost) >= copies")),
		guarded("undelete-without-resolver", "an undelete does not restore the active resolver", lost,
			unless(undelete, "d.Active != nil")),
		guarded("trash-age-forgotten", "a restart begins the retention again", dropped,
			unless(collector, "found && err == nil")),
		guarded("trash-fills-disk", "a node keeps its trash although its disk is full", dropped,
			or(collector, "!space.Guarded")),
		guarded("trash-purged-at-once", "a full disk purges the whole trash without waiting for the space", lost,
			unless(collector, "c.reclaiming > 0")),
	}
}
