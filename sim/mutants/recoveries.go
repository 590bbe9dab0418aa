package mutants

import "dynamo/sim/oracle"

// recoveries returns a mutant for each rule about the redo of change documents, and about retries after a restore.
func recoveries() []Mutant {
	const redo, tracker = replay + "redo.", "node/replication/horizon.Tracker."
	return []Mutant{
		drilled("redo-of-documents", "document-is-put", "a redo takes the result of a change document for the client's value", oracle.ExactlyOnce,
			before(redo+"hasDocument", "", "return false")),
		drilled("redo-of-documents", "document-keeps-base", "a document is merged into the value that it has met, and not the right one", oracle.ExactlyOnce,
			before(redo+"redoDocument", "", "right = read")),
		drilled("redo-of-document-without-effect", "dropped-document-unstored", "a document without an effect leaves no version", oracle.ExactlyOnce,
			always(replay+"Planner.Update", "keepsDocument#1")),
		drilled("redo-spares-healthy-documents", "reused-context-is-document", "a put with a reused context counts as a lost document", oracle.ExactlyOnce,
			before(redo+"findReusedContexts", "", "return")),
		drilled("redo-of-large-document", "healthy-document-named", "a redo names a key for a large document that the active resolver has merged", oracle.ExactlyOnce,
			after(redo+"redoDocument", "Active", "isActive = false")),
		drilled("redo-of-large-document", "large-document-unnamed", "a redo passes over a document that was too large for the log", oracle.ExactlyOnce,
			after(redo+"redoDocument", "Active", "isActive = isActive || doc.LacksValues")),
		drilled("redo-of-lost-document", "lost-document-unnamed", "a redo passes over a document that no log has", oracle.ExactlyOnce,
			after(redo+"redoDocument", "Active", "if isMissing { return value, false, nil }")),
		drilled("documents-reach-new-disks", "document-opens-no-gap", "a new replica does not fetch the documents of its object", oracle.ExactlyOnce,
			never("node/replication/replica.openGap", "MayHaveDocument")),
		drilled("documents-reach-new-disks", "gap-lacks-documents", "a gap is filled without the documents of its versions", oracle.ExactlyOnce,
			after("node/replication/repair.gapSearch.fetchFrom", "DocumentDots", "documents = nil")),
		drilled("documents-are-erased", "document-outlives-key", "a purge or an expiry leaves the key's documents", oracle.ExactlyOnce,
			before("node/model/causal.WithDocuments", "", "return versions")),

		drilled("retries-after-restore", "restore-keeps-horizon", "a retry from before the restore point counts as a first attempt", oracle.ExactlyOnce,
			never(tracker+"Covers", "restoreMargin")),
		drilled("retries-after-restore", "restore-without-margin", "the rounded age of a retry is compared with the restore point", oracle.ExactlyOnce,
			before(tracker+"Covers", "", "age -= restoreMargin")),
		drilled("retries-after-restore", "status-hides-restore", "the status shows the whole horizon for a restored keyspace", oracle.ExactlyOnce,
			never(tracker+"Keyspaces", "ok#-1")),
		drilled("restore-point-only-rises", "earlier-point-wins", "the restore of an earlier point lengthens the horizon", oracle.ExactlyOnce,
			never("node/cluster.State.RaiseRestorePoint", "RestorePointMs")),
		drilled("restore-point-only-rises", "future-point-is-recorded", "a restore point from a fast clock is recorded as it is", oracle.ExactlyOnce,
			after("node/services/backupserver.restore.limitHorizon", "min", "timeMs = r.req.Horizon.UnixMilli()")),
	}
}
