package mutants

import "dynamo/sim/oracle"

// deltas returns a mutant for each rule of values that are sent and stored as deltas.
func deltas() []Mutant {
	const exact = oracle.ExactlyOnce
	return []Mutant{
		drilled("chain-is-damaged", "delta-is-not-checked", "a delta is applied to any source", exact,
			never("internal/delta.Apply", "ChecksumIEEE")),
		drilled("update-reads-one-replica", "update-reads-all", "a node without the key asks all replicas for the deadline", oracle.Expires,
			before(steps+"accept.Gate.mayReadOneReplica", "", "return false")),
		drilled("update-reads-one-replica", "update-trusts-stale-replica", "an update keeps the deadline of a replica that lacks the client's version", oracle.Expires,
			before(steps+"accept.Gate.readOneReplica", "", "n.Versions, n.Quorum = nil, classify.QuorumPreferred")),
		drilled("replica-lacks-source", "missing-source-fails-write", "a replica that lacks the source of a delta is not sent the whole object", exact,
			before("node/replication/replica.AsProblem", "", "if errors.Is(err, causal.ErrUnpack) { return err }")),
		drilled("chain-is-damaged", "outline-is-a-value", "the outline of a logged version is taken for an empty value", exact,
			before(replay+"Timeline.isOutline", "", "return false")),
		drilled("history-outlives-disks-with-deltas", "deltas-are-not-filled", "a new disk or owner drops the deltas that it fetches", exact,
			before("node/replication/replica.Fill.Add", "", "if causal.IsPackedEntry(entry) { return nil }")),
		drilled("chain-is-damaged", "chain-ends-outside-log", "the source of a logged delta is not looked up in the object", exact,
			before("node/replication/replica.Replica.newChainReader", "", "copies = nil")),
		drilled("purge-erases-deltas", "purge-keeps-deltas", "a purge or an expiry leaves deltas in the version log", exact,
			before("node/storage/store.Store.dropLog", "", "return nil")),
		drilled("changes-are-sent-as-deltas", "journal-delta-is-skipped", "a replay of the journal ignores the records that are deltas", exact,
			before("node/storage/store.Store.loadEntry", "Get", "return b.SetRepr(bytes.Clone(batch))")),
	}
}
