package metrics

import (
	"dynamo/node/config"
	"dynamo/node/replication/replica"
	"dynamo/resolver"
)

func (c collector) resolvers(m sink) {
	t := c.Merger.Totals()
	for path, v := range t.Paths {
		m.counter("settle_total", "Conflicts resolved by a merge or a cached result, by caller, such as read or collapse.", v, "path", path)
	}
	m.counter("merge_calls_total", "Calls of resolvers, for any purpose.", t.Calls)
	// These are separate metrics, because a new label would break queries that combine the totals with other series.
	for purpose := range resolver.NumPurposes {
		calls, name := t.ByPurpose[purpose], purpose.String()
		m.counter("resolver_calls_total", "Calls of resolvers, by purpose: merge, update, validate, check or try.", calls.Calls, "purpose", name)
		m.counter("resolver_failures_total", "Calls of resolvers that failed. Refusing a written value or an operation is no failure, and a check fails only by time or fuel.", calls.Failures, "purpose", name)
		m.counter("resolver_fuel_total", "Fuel used by resolvers.", calls.Fuel, "purpose", name)
		m.seconds("resolver_seconds_total", "Time spent in resolvers.", calls.Time.Seconds(), "purpose", name)
	}
	for path, v := range t.PathFailures {
		m.counter("merge_failures_total", "Calls of resolvers that failed, by caller; try is the playground of the console.", v, "path", path)
	}
	for code, v := range t.FailuresByErrCode {
		m.counter("merge_failures_by_code_total", "Calls of resolvers that failed, by reason.", v, "code", code)
	}
	m.seconds("merge_seconds_total", "Time spent in resolvers, for any purpose.", t.MergeTime.Seconds())
	m.counter("collapses_total", "Keys whose siblings were replaced by their merged value.", t.Collapsed)
	for why, v := range t.Lacks {
		m.counter("merges_by_ancestor_total", "Merges in keyspaces with ancestors, by why one was missing: none, untraced (written before the option was on), forgotten (no node has it), away (a node did not answer) or costly (too many writes to replay).", v, "missing", why)
	}
	exact := c.MergeStats()
	for code, v := range exact.Refused {
		m.counter("merge_refusals_total", "Requests refused because they could not be merged exactly, by code: stale_context, history_unreachable, bad_context (expired) or conflict (an operation on unmerged siblings).", v, "code", string(code))
	}
	m.counter("history_missing_total", "Reads that got 300 with history_missing, because no exact merge was possible.", exact.HistoryMissing)
	m.counter("queued_writes_total", "Operations and writes of busy keys that the queues of this node have stored.", exact.Queued)
	m.counter("checkpoints_total", "Merged values that the queues of this node have stored.", exact.Checkpoints)
	m.counter("deferred_writes_total", "Writes that were stored while their history was unreachable, to be merged later.", exact.DeferredWrites)
	m.counter("deferred_reads_total", "Reads that left out siblings and had X-Dynamo-Deferred.", exact.DeferredReads)
	m.counter("replay_steps_total", "Intermediate results stored by long merges. It grows while they make progress.", exact.ReplaySteps)
	m.gauge("replays_running", "Keys whose siblings this node is merging now. After a long network partition, reads of such a key can get 503 not_ready.", float64(exact.Merging))
	for keyspace, n := range c.Forks() {
		m.gauge("unmerged_keys", "Keys with exact merges that answered 300 in the last background pass, each counted by one node.", float64(n.Unmerged), "keyspace", keyspace)
		m.gauge("deferred_keys", "Keys that had deferred siblings in the last background pass. Each side of a network partition counts its own.", float64(n.Deferred), "keyspace", keyspace)
	}
	quarantines := c.Merger.Quarantines()
	for _, ks := range c.Members.View().Keyspaces() {
		if ks.Conflict == config.PolicyResolver {
			_, quarantined := quarantines[ks.Name]
			m.gauge("resolver_quarantined", "1 if this node does not call the active resolver, because it failed too often.", boolValue(quarantined), "keyspace", ks.Name)
		}
	}
	m.gauge("view_cache_bytes", "Size of the cache of merge results.", float64(t.ViewBytes))
}

// conflicts exports the number of keys with siblings, once the initial count is complete.
func (c collector) conflicts(m sink) {
	if !c.Started() {
		return
	}
	v := c.Members.View()
	sums, complete := c.Census.OwnedConflicts(v, c.Self, c.Members.Reachable)
	if !complete {
		return
	}
	for _, ks := range v.Keyspaces() {
		merged := "false"
		if p := replica.PolicyOf(v, ks); ks.Conflict == config.PolicyResolver && c.Merger.Loaded(p.Module) && c.Merger.Quarantined(p) == nil {
			merged = "true"
		}
		m.gauge("conflicts", "Keys with siblings, each counted by one node. The label merged is true if this node has a resolver for them. Missing for a while after a start.",
			float64(sums[ks.ID()]), "keyspace", ks.Name, "merged", merged)
	}
}
