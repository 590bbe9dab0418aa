package metrics

import (
	"dynamo/node/jobs"
	"dynamo/node/repair"
)

// jobs exports the state of the background jobs.
func (c collector) jobs(m sink) {
	for _, states := range c.Jobs() {
		for name, state := range states {
			m.gauge("worker_busy", "Whether a background worker is busy.", boolValue(state == jobs.Busy), "worker", name)
		}
	}
}

func (c collector) repair(m sink) {
	st := c.RepairStats()
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.Repaired, "outcome", "done")
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.RepairFailed, "outcome", "failed")
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.Dropped, "outcome", "dropped")
	m.counter("hints_delivered_total", "Hints handed back to their primary.", st.Delivered, "outcome", "done")
	m.counter("hints_delivered_total", "Hints handed back to their primary.", st.DeliveryFailed, "outcome", "failed")
	m.gauge("history_gaps", "Keys for which the version log still has to fetch missed versions.", float64(st.Gaps.Pending))
	const gaps = "Keys for which the version log no longer waits for missed versions, by outcome."
	m.counter("history_gaps_closed_total", gaps, st.Gaps.Filled, "outcome", "filled")
	m.counter("history_gaps_closed_total", gaps, st.Gaps.Dropped, "outcome", "dropped")
	c.exchanges(m, st)
	const left = "Hints removed without delivery to their primary, by reason."
	m.counter("hints_dropped_total", left, st.Expired, "reason", "age")
	m.counter("hints_dropped_total", left, st.Redirected, "reason", "member_removed")
	m.counter("hints_dropped_total", left, st.DroppedKeyspace, "reason", "keyspace_dropped")
	for node, h := range c.Store.HintStats() {
		m.gauge("hints", "Hints kept for an unreachable primary.", float64(h.Count), "for", node)
		m.gauge("hint_bytes", "Bytes of the hints kept for an unreachable primary.", float64(h.Bytes), "for", node)
		if !h.Oldest.IsZero() {
			m.gauge("hint_oldest_seconds", "Age of the oldest hint for an unreachable primary.", h.LongestWait.Seconds(), "for", node)
		}
	}
}

func (c collector) exchanges(m sink, st repair.Stats) {
	e := st.Exchanges
	const trees = "Hash trees that were compared with another replica's, by outcome."
	m.counter("exchange_trees_total", trees, e.Compared-e.Differed, "outcome", "equal")
	m.counter("exchange_trees_total", trees, e.Differed, "outcome", "different")
	m.counter("exchange_trees_total", trees, e.Unready, "outcome", "unready")
	m.counter("exchange_keys_total", "Keys that anti-entropy found different on two replicas.", e.Keys)
	m.counter("exchange_objects_total", "Objects moved by anti-entropy.", e.Sent, "direction", "out")
	m.counter("exchange_objects_total", "Objects moved by anti-entropy.", e.Received, "direction", "in")
	m.counter("exchange_failures_total", "Failed anti-entropy exchanges.", e.Failed)
	if !e.Clean.IsZero() {
		m.gauge("exchange_clean_timestamp_seconds", "When all trees were last compared with all other replicas.", float64(e.Clean.UnixMilli())/1e3)
	}
	m.gauge("repair_rate_bytes", "Current rate limit of background transfers, in bytes per second.", st.Rate)
	m.gauge("repair_foreground_p99_seconds", "Client request latency when the repair rate was last set.", st.P99.Seconds())
	s := st.Settled
	m.counter("settle_rounds_total", "Settle rounds (garbage collection) begun.", s.Rounds)
	m.counter("settle_aborted_total", "Settle rounds postponed, for example because a member is down.", s.Aborted)
	m.counter("settle_keys_total", "Keys cleaned up by settle rounds (garbage collection).", s.Reaped, "what", "tombstone")
	m.counter("settle_keys_total", "Keys cleaned up by settle rounds (garbage collection).", s.Collapsed, "what", "siblings")
	m.counter("settle_keys_total", "Keys cleaned up by settle rounds (garbage collection).", s.Pruned, "what", "context")
	m.counter("settle_keys_total", "Keys cleaned up by settle rounds (garbage collection).", s.Forgotten, "what", "past")
	m.counter("settle_refused_total", "Keys on which the primaries did not agree yet.", s.Refused)
	const backlog = "Keys that are due for garbage collection in the partitions that this node leads."
	m.gauge("settle_backlog_keys", backlog, float64(s.Backlog.Tombstones), "what", "tombstone")
	m.gauge("settle_backlog_keys", backlog, float64(s.Backlog.Other), "what", "other")
}
