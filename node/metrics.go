package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"dynamo/node/config"
	"dynamo/node/jobs"
	"dynamo/node/repair"
)

// newRegistry returns the node's metrics. Each node has its own registry, so that several nodes can
// run in one process.
func newRegistry(n *Node) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collector{n})
	return r
}

// collector reads the counters of the node's components on each scrape.
type collector struct{ n *Node }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	m := sink(ch)
	c.store(m)
	c.versionLog(m)
	c.disk(m)
	c.peers(m)
	c.certificates(m)
	c.jobs(m)
	c.repair(m)
	c.resolvers(m)
	c.members(m)
	c.backups(m)
	c.conflicts(m)
}

type sink chan<- prometheus.Metric

func (s sink) counter(name, help string, v uint64, labels ...string) {
	s.send(prometheus.CounterValue, name, help, float64(v), labels)
}

// seconds exports a duration as a counter.
func (s sink) seconds(name, help string, d time.Duration) {
	s.send(prometheus.CounterValue, name, help, d.Seconds(), nil)
}

func (s sink) gauge(name, help string, v float64, labels ...string) {
	s.send(prometheus.GaugeValue, name, help, v, labels)
}

// send takes labels as name, value, name, value.
func (s sink) send(t prometheus.ValueType, name, help string, v float64, labels []string) {
	l := prometheus.Labels{}
	for i := 0; i+1 < len(labels); i += 2 {
		l[labels[i]] = labels[i+1]
	}
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("dynamo_"+name, help, nil, l), t, v)
}

func (c collector) store(m sink) {
	st := c.n.store.Stats()
	m.gauge("store_keys", "Keys this node holds, tombstones included.", float64(st.Keys))
	m.gauge("store_disk_bytes", "Size of the database on disk.", float64(st.DiskBytes))
	m.counter("store_reads_total", "Records read.", st.Reads)
	m.counter("store_updates_total", "Records changed.", st.Updates)
	m.counter("store_unchanged_total", "Updates that changed nothing.", st.Unchanged)
	m.counter("store_syncs_total", "Waits for a write-ahead log sync; many share one fsync.", st.Syncs)
	m.counter("store_corrupt_total", "Reads of corrupt records or files.", st.Corrupt)
	m.counter("store_background_errors_total", "Flushes and compactions that failed.", st.BackgroundErrors)
	m.counter("store_disk_slow_total", "Disk operations of over 5 s.", st.DiskSlow)
	m.counter("store_write_stalls_total", "Times that writes had to wait for flushes or compactions.", st.WriteStalls)
	stalled := 0.0
	if c.n.store.Stalled() != nil {
		stalled = 1
	}
	m.gauge("store_stalled", "Whether this node rejects writes because of a write stall.", stalled)
	m.gauge("store_read_amplification", "Tables that a read of the database may have to look into.", float64(st.ReadAmplification))
	m.gauge("store_compaction_debt_bytes", "Bytes that compactions still have to rewrite.", float64(st.DebtBytes))
	m.gauge("store_unflushed_bytes", "Memory used by unflushed writes.", float64(st.MemTableBytes))
	m.gauge("store_journal_bytes", "Size of the journal that a restart after a crash would replay.", float64(st.WALBytes))
	m.counter("store_checkpoints_total", "Times that the journal was moved into tables.", st.Checkpoints)
	m.counter("store_cache_hits_total", "Blocks of the database that were found in memory.", uint64(st.CacheHits))
	m.counter("store_cache_misses_total", "Blocks of the database that were read from files.", uint64(st.CacheMisses))
	m.gauge("store_hot_bytes", "Size of the record cache.", float64(st.HotBytes))
}

func (c collector) certificates(m sink) {
	for _, cert := range c.n.certificates {
		failing := 0.0
		if cert.failing.Load() {
			failing = 1
		}
		m.gauge("tls_certificate_expiry_timestamp_seconds", "When the certificate in use or its CA expires.", float64(cert.Expiry().Unix()), "certificate", cert.name)
		m.gauge("tls_reload_failing", "Whether the certificate files are unusable, so that their previous contents stay in use.", failing, "certificate", cert.name)
	}
}

func (c collector) versionLog(m sink) {
	m.counter("expired_keys_total", "Keys from which a sweep has dropped expired values.", c.n.store.ExpiredKeys())
	st := c.n.store.HistoryStats()
	m.gauge("history_bytes", "Size of the version log before compression.", float64(st.Bytes))
	m.gauge("history_limit_bytes", "Size limit of the version log: history_bytes, or less if disk space is low.", float64(st.LimitBytes))
	m.gauge("history_oldest_seconds", "Age of the oldest entry in the version log; 0 if it is empty.", st.OldestAge.Seconds())
	for reason, n := range st.Trimmed {
		m.counter("history_trimmed_total", "Entries removed from the version log.", n, "reason", reason)
	}
}

// disk exports the metrics for disk space and corruption repair.
func (c collector) disk(m sink) {
	if sp := c.n.store.Space(); sp.Guarded {
		full := 0.0
		if sp.Full {
			full = 1
		}
		m.gauge("disk_free_bytes", "Free disk space, minus reserves for unflushed writes and a released ballast file.", float64(sp.Free))
		m.gauge("disk_watermark_bytes", "Free space below which this node takes no writes.", float64(sp.Watermark))
		m.gauge("disk_ballast_bytes", "Size of the ballast file, 0 if it was released.", float64(sp.Ballast))
		m.gauge("disk_full", "Whether this node rejects writes because its disk is full.", full)
		m.counter("disk_full_refused_total", "Writes of clients and of other nodes that a full disk refused.", sp.Refused)
	}
	st := c.n.mender.Stats()
	const corruptHelp = "Corrupt records by the outcome of their repair."
	m.counter("corrupt_records_total", corruptHelp, st.Lost, "outcome", "lost")
	m.counter("corrupt_records_total", corruptHelp, st.Mended, "outcome", "refilled")
	m.counter("corrupt_records_total", corruptHelp, st.Discarded, "outcome", "discarded")
	m.counter("corrupt_records_total", corruptHelp, st.Dropped, "outcome", "dropped")
	m.counter("corrupt_refill_failures_total", "Failed repairs of corrupt records, which are retried.", st.Failed)
	m.gauge("corrupt_pending", "Corrupt records queued for repair.", float64(st.Pending))
}

func (c collector) peers(m sink) {
	st := c.n.transport.Stats()
	m.counter("peer_calls_total", "Calls of this node to others.", st.Calls)
	m.counter("peer_call_failures_total", "Calls of this node that failed.", st.Failures)
	m.counter("peer_requests_total", "Requests of other nodes.", st.Requests)
	m.counter("peer_overloaded_total", "Peer requests rejected because of overload.", st.Overloaded)
	m.counter("peer_bytes_total", "Bytes of frames.", st.BytesIn, "direction", "in")
	m.counter("peer_bytes_total", "Bytes of frames.", st.BytesOut, "direction", "out")
	m.gauge("peer_connections", "Connections open.", float64(st.ConnectionsIn), "direction", "in")
	m.gauge("peer_connections", "Connections open.", float64(st.ConnectionsOut), "direction", "out")
	m.counter("peer_refused_total", "Handshakes that ended in a refusal.", st.Refused)
}

// jobs exports the state of the background jobs.
func (c collector) jobs(m sink) {
	for _, states := range []map[string]jobs.State{c.n.jobs.States(), c.n.repairer.Stats().Jobs, c.n.mover.Jobs()} {
		for name, state := range states {
			busy := 0.0
			if state == jobs.Busy {
				busy = 1
			}
			m.gauge("worker_busy", "Whether a background worker is busy.", busy, "worker", name)
		}
	}
}

func (c collector) repair(m sink) {
	st := c.n.repairer.Stats()
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.Repaired, "outcome", "done")
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.RepairFailed, "outcome", "failed")
	m.counter("read_repairs_total", "Replicas that were behind and were sent the joined object of a read.", st.Dropped, "outcome", "dropped")
	m.counter("hints_delivered_total", "Hints handed back to their primary.", st.Delivered, "outcome", "done")
	m.counter("hints_delivered_total", "Hints handed back to their primary.", st.DeliveryFailed, "outcome", "failed")
	c.exchanges(m, st)
	const left = "Hints removed without delivery to their primary, by reason."
	m.counter("hints_dropped_total", left, st.Expired, "reason", "age")
	m.counter("hints_dropped_total", left, st.Redirected, "reason", "member_removed")
	m.counter("hints_dropped_total", left, st.DroppedKeyspace, "reason", "keyspace_dropped")
	for node, h := range c.n.store.HintStats() {
		m.gauge("hints", "Hints kept for an unreachable primary.", float64(h.Count), "for", node)
		m.gauge("hint_bytes", "Bytes of the hints kept for an unreachable primary.", float64(h.Bytes), "for", node)
		if !h.Oldest.IsZero() {
			m.gauge("hint_oldest_seconds", "Age of the oldest hint for an unreachable primary.", c.n.o.Now().Sub(h.Oldest).Seconds(), "for", node)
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

func (c collector) resolvers(m sink) {
	t := c.n.merger.Totals()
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
	m.seconds("merge_seconds_total", "Time spent in resolver modules.", t.MergeTime)
	m.counter("collapses_total", "Objects whose siblings were collapsed.", t.Collapsed)
	for why, v := range t.Lacks {
		m.counter("merges_by_ancestor_total", "Times that siblings were merged in keyspaces with ancestors, by why one was missing.", v, "missing", why)
	}
	exact := c.n.coordinator.MergeStats()
	for reason, v := range exact.Inexact {
		m.counter("inexact_merges_total", "Reads and writes that were answered with X-Dynamo-Inexact, by its value.", v, "reason", reason)
	}
	for code, v := range exact.Refused {
		m.counter("merge_refusals_total", "Writes and operations that were refused because they could not be merged exactly, by error code.", v, "code", string(code))
	}
	m.counter("history_missing_total", "Reads that got siblings because no exact merge was possible.", exact.HistoryMissing)
	m.counter("queued_writes_total", "Operations and contended writes that the key queues of this node have stored.", exact.Queued)
	m.counter("checkpoints_total", "Merged values that the key queues of this node have stored.", exact.Checkpoints)
	held := c.n.merger.Quarantines()
	for _, ks := range c.n.state.View().Keyspaces() {
		if ks.Conflict == config.PolicyResolver {
			v := 0.0
			if _, ok := held[ks.Name]; ok {
				v = 1
			}
			m.gauge("resolver_quarantined", "Whether this node does not call the active resolver because it failed too often.", v, "keyspace", ks.Name)
		}
	}
	m.gauge("view_cache_bytes", "Size of the cache of merge results.", float64(t.ViewBytes))
}

func (c collector) members(m sink) {
	v := c.n.state.View()
	for _, mem := range v.Members {
		up := 0.0
		if mem.ID == c.n.o.ID || c.n.state.Reachable(mem.ID) {
			up = 1
		}
		m.gauge("member_reachable", "Whether a member can be reached from this node.", up, "member", mem.ID)
		m.gauge("member_partitions", "Partitions whose token a member holds.", float64(v.Ring.Tokens(mem.ID)), "member", mem.ID)
	}
	m.gauge("clock_offset_seconds", "Offset of this node's clock from the majority; positive means ahead.", c.n.clock.Ahead()[c.n.o.ID].Seconds())
	m.gauge("metadata_version", "Version of the cluster metadata.", float64(v.Version))
	ready := 0.0
	if c.n.readiness() == nil {
		ready = 1
	}
	m.gauge("ready", "Whether /readyz answers 200.", ready)
}
