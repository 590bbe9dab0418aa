package mutants

import "dynamo/sim/oracle"

// horizons returns a mutant for each rule about absent members and late retries.
func horizons() []Mutant {
	return []Mutant{
		drilled("node-returns-after-weekend", "absence-ages-log", "the version log is trimmed by age while a member is absent", oracle.Available,
			before("node/storage/store.versionLog.retention", "", "return l.maxAge")),
		drilled("node-returns-after-weekend", "restart-forgets-absence", "a restart forgets the absences of members", oracle.Available,
			before("node/storage/store/internal/absence.Log.Resume", "", "absences = nil")),
		drilled("node-returns-after-weekend", "absence-never-ends", "the version log is not trimmed after a member has returned", collected,
			before("node/storage/store/internal/absence.Log.Observe", "", "absent = true")),
		drilled("absence-overflows-log", "log-loss-unnoticed", "an overflow of the version log does not shorten the horizon", oracle.Available,
			before("node/storage/store.versionLog.noteLoss", "", "reason = trimAge")),
		drilled("rate-forecasts-horizon", "rate-uncounted", "the rate of writes causes no warning", oracle.Available,
			before("node/storage/store.versionLog.countWrite", "", "return")),
		drilled("rate-forecasts-horizon", "burst-is-rate", "a short burst counts as the rate of writes", oracle.Available,
			after("node/replication/horizon.Tracker.expectedHistory", "second#1", "first = second")),
		drilled("log-has-every-version", "versions-ahead-not-logged", "versions count as logged ahead although the log lacks them", oracle.ExactlyOnce,
			after("node/storage/store.versionLog.logAhead", "DotsOf", "c.evicted = c.evicted[:1]")),
		drilled("receipts-shorten-horizon", "receipt-loss-unreported", "receipts are removed early without shortening the horizon", oracle.ExactlyOnce,
			before("node/storage/store/internal/receiptlog.receiptCarry.reportLoss", "", "return nil")),
		drilled("idle-key-knows-retry", "idle-key-forgets-operations", "garbage collection removes the operation keys of an idle key", oracle.ExactlyOnce,
			before("node/model/causal.Object.WithoutAncestors", "", "return o.WithoutHistory()")),
		drilled("late-retries", "retry-age-ignored", "a retry beyond the horizon counts as a first attempt", oracle.ExactlyOnce,
			before("node/replication/coordinator.write.isLate", "", "return false")),
		drilled("late-retries", "late-flag-dropped", "a forwarded retry is never late", oracle.ExactlyOnce,
			before("node/replication/coordinator.Coordinator.acceptForwarded", "", "m.Late = false")),
		drilled("idle-key-knows-retry", "late-retry-needs-receipt", "a late retry is refused although the key shows its first attempt", oracle.Available,
			before("node/replication/coordinator.commitGroup.remembers", "", "return false")),
		drilled("job-outlives-receipt", "late-condition-is-checked", "a late retry is stored again if its condition holds", oracle.ExactlyOnce,
			before("node/replication/coordinator.commitGroup.putIf", "", "e.late = false")),
		drilled("ttl-counts-from-first-attempt", "retry-age-extends-ttl", "the TTL of a retry counts from its own arrival", oracle.Expires,
			before("node/replication/coordinator.write.setDeadline", "", "w.RetryAge = 0")),
		drilled("random-keys-are-sent-as-deltas", "operation-keys-sent-whole", "each operation is replicated with all operation keys", oracle.Available,
			before("node/model/causal.hasManyOperations", "", "return false")),
	}
}
