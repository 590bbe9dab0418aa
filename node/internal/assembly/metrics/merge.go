package metrics

import (
	"dynamo/node/config"
	"dynamo/node/replica"
)

func (c collector) resolvers(m sink) {
	t := c.Merger.Totals()
	for path, v := range t.Paths {
		m.counter("settle_total", "Calls that merged siblings, or answered from an earlier merge, by caller.", v, "path", path)
	}
	m.counter("merge_calls_total", "Calls of resolver modules.", t.Calls)
	for path, v := range t.PathFailures {
		m.counter("merge_failures_total", "Calls of resolver modules that failed, by caller.", v, "path", path)
	}
	for code, v := range t.FailuresByErrCode {
		m.counter("merge_failures_by_code_total", "Calls of resolver modules that failed, by reason.", v, "code", code)
	}
	m.seconds("merge_seconds_total", "Time spent in resolver modules.", t.MergeTime.Seconds())
	m.counter("collapses_total", "Objects whose siblings were collapsed.", t.Collapsed)
	for why, v := range t.Lacks {
		m.counter("merges_by_ancestor_total", "Times that siblings were merged in keyspaces with ancestors, by why one was missing.", v, "missing", why)
	}
	exact := c.MergeStats()
	for reason, v := range exact.Inexact {
		m.counter("inexact_merges_total", "Reads and writes that were answered with X-Dynamo-Inexact, by its value.", v, "reason", reason)
	}
	for code, v := range exact.Refused {
		m.counter("merge_refusals_total", "Writes and operations that were refused because they could not be merged exactly, by error code.", v, "code", string(code))
	}
	m.counter("history_missing_total", "Reads that got siblings because no exact merge was possible.", exact.HistoryMissing)
	m.counter("queued_writes_total", "Operations and contended writes that the key queues of this node have stored.", exact.Queued)
	m.counter("checkpoints_total", "Merged values that the key queues of this node have stored.", exact.Checkpoints)
	m.counter("deferred_writes_total", "Writes that this node has stored to be merged when their history is reachable.", exact.DeferredWrites)
	m.counter("deferred_reads_total", "Reads that left out siblings whose history is unreachable.", exact.DeferredReads)
	m.counter("replay_steps_total", "Checkpoints that long replays have stored on their way.", exact.ReplaySteps)
	m.gauge("replays_running", "Keys whose siblings the queues of this node are merging now.", float64(exact.Merging))
	for keyspace, n := range c.Forks() {
		m.gauge("unmerged_keys", "Keys with exact merges that answered 300 in the last background pass, each counted by one node.", float64(n.Unmerged), "keyspace", keyspace)
		m.gauge("deferred_keys", "Keys that had deferred siblings in the last background pass, each counted by one node on each side of a partition.", float64(n.Deferred), "keyspace", keyspace)
	}
	quarantines := c.Merger.Quarantines()
	for _, ks := range c.Members.View().Keyspaces() {
		if ks.Conflict == config.PolicyResolver {
			_, quarantined := quarantines[ks.Name]
			m.gauge("resolver_quarantined", "Whether this node does not call the active resolver because it failed too often.", boolValue(quarantined), "keyspace", ks.Name)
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
		m.gauge("conflicts", "Keys with siblings, each counted by one node; merged says whether this node has a resolver for them.",
			float64(sums[ks.ID()]), "keyspace", ks.Name, "merged", merged)
	}
}
