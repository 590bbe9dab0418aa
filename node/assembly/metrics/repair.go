package metrics

import (
	"dynamo/node/base/jobs"
	"dynamo/node/replication/repair"
)

// jobs exports the state of the background jobs.
func (c collector) jobs(m sink) {
	for _, states := range c.Jobs() {
		for name, state := range states {
			m.gauge("worker_busy", "1 while a background worker has work.", boolValue(state == jobs.Busy), "worker", name)
		}
	}
}

func (c collector) repair(m sink) {
	st := c.RepairStats()
	const repairs = "Repairs of stale replicas after a read, by outcome: done, failed or dropped."
	m.counter("read_repairs_total", repairs, st.Repaired, "outcome", "done")
	m.counter("read_repairs_total", repairs, st.RepairFailed, "outcome", "failed")
	m.counter("read_repairs_total", repairs, st.Dropped, "outcome", "dropped")
	const delivered = "Attempts to deliver a hint to its primary, by outcome: done or failed."
	m.counter("hints_delivered_total", delivered, st.Delivered, "outcome", "done")
	m.counter("hints_delivered_total", delivered, st.DeliveryFailed, "outcome", "failed")
	m.gauge("history_gaps", "Keys whose missed versions this node has yet to fetch. Gaps can stay open while any member is down.", float64(st.Gaps.Pending))
	const gaps = "Keys that no longer wait for missed versions, by outcome: filled, or dropped on a full disk."
	m.counter("history_gaps_closed_total", gaps, st.Gaps.Filled, "outcome", "filled")
	m.counter("history_gaps_closed_total", gaps, st.Gaps.Dropped, "outcome", "dropped")
	c.exchanges(m, st)
	c.garbageCollection(m, st)
	const left = "Hints removed without delivery to their primary, by reason: age, member_removed or keyspace_dropped."
	m.counter("hints_dropped_total", left, st.Expired, "reason", "age")
	m.counter("hints_dropped_total", left, st.Redirected, "reason", "member_removed")
	m.counter("hints_dropped_total", left, st.DroppedKeyspace, "reason", "keyspace_dropped")
	for node, h := range c.Store.HintStats() {
		m.gauge("hints", "Hints that this node keeps for another node.", float64(h.Count), "for", node)
		m.gauge("hint_bytes", "Size of the hints that this node keeps for another node.", float64(h.Bytes), "for", node)
		if !h.Oldest.IsZero() {
			m.gauge("hint_oldest_seconds", "Age of the oldest hint that this node keeps for another node.", h.LongestWait.Seconds(), "for", node)
		}
	}
}

func (c collector) exchanges(m sink, st repair.Stats) {
	e := st.Exchanges
	const trees = "Comparisons of a hash tree with that of another replica, by outcome: equal, different or unready."
	m.counter("exchange_trees_total", trees, e.Compared-e.Differed, "outcome", "equal")
	m.counter("exchange_trees_total", trees, e.Differed, "outcome", "different")
	m.counter("exchange_trees_total", trees, e.Unready, "outcome", "unready")
	m.counter("exchange_keys_total", "Keys that anti-entropy found different on two replicas.", e.Keys)
	const objects = "Replicas that anti-entropy has received (in) and sent (out)."
	m.counter("exchange_objects_total", objects, e.Sent, "direction", "out")
	m.counter("exchange_objects_total", objects, e.Received, "direction", "in")
	m.counter("exchange_failures_total", "Comparisons with other replicas that were interrupted.", e.Failed)
	if !e.Clean.IsZero() {
		m.gauge("exchange_clean_timestamp_seconds", "When this node last synchronized with all other replicas.", float64(e.Clean.UnixMilli())/1e3)
	}
	m.gauge("repair_rate_bytes", "Current rate limit of background transfers, in bytes per second.", st.Rate)
	m.gauge("repair_foreground_p99_seconds", "99th percentile of client latency in the last second.", st.P99.Seconds())
}

func (c collector) garbageCollection(m sink, st repair.Stats) {
	m.counter("expired_keys_total", "Keys from which a sweep on this node has dropped expired values.", c.Store.ExpiredKeys())
	s := st.Settled
	m.counter("settle_rounds_total", "Rounds of garbage collection started.", s.Rounds)
	m.counter("settle_aborted_total", "Rounds of garbage collection postponed, for example because a member is down.", s.Aborted)
	const cleaned = "Keys cleaned up by garbage collection, by what was removed: tombstone, siblings, context or past."
	m.counter("settle_keys_total", cleaned, s.Reaped, "what", "tombstone")
	m.counter("settle_keys_total", cleaned, s.Collapsed, "what", "siblings")
	m.counter("settle_keys_total", cleaned, s.Pruned, "what", "context")
	m.counter("settle_keys_total", cleaned, s.Forgotten, "what", "past")
	m.counter("settle_refused_total", "Keys that garbage collection skipped because their replicas did not agree yet.", s.Refused)
	const backlog = "Keys that are due for garbage collection in the partitions that this node leads, counted at the start of each pass: tombstone or other."
	m.gauge("settle_backlog_keys", backlog, float64(s.Backlog.Tombstones), "what", "tombstone")
	m.gauge("settle_backlog_keys", backlog, float64(s.Backlog.Other), "what", "other")
}
