package metrics

func (c collector) store(m sink) {
	st := c.Store.Stats()
	m.gauge("store_keys", "Keys on this node, tombstones included.", float64(st.Keys))
	m.gauge("store_disk_bytes", "Size of the database on disk.", float64(st.DiskBytes))
	m.counter("store_reads_total", "Records read.", st.Reads)
	m.counter("store_updates_total", "Records changed.", st.Updates)
	m.counter("store_unchanged_total", "Updates that changed nothing.", st.Unchanged)
	m.counter("store_syncs_total", "Waits for the journal to be on disk. Many writes share one fsync.", st.Syncs)
	m.counter("store_corrupt_total", "Reads of corrupt records or files.", st.Corrupt)
	m.counter("store_background_errors_total", "Flushes and compactions that failed.", st.BackgroundErrors)
	m.counter("store_disk_slow_total", "Disk operations that took more than 5 s.", st.DiskSlow)
	m.counter("store_write_stalls_total", "Times that writes had to wait for flushes or compactions.", st.WriteStalls)
	m.gauge("store_read_amplification", "Tables that a read may have to look into. Up to 10 is normal, and at about 32 writes stall.", float64(st.ReadAmplification))
	m.gauge("store_compaction_debt_bytes", "Bytes that compactions still have to rewrite.", float64(st.DebtBytes))
	m.gauge("store_unflushed_bytes", "Memory used by unflushed writes.", float64(st.MemTableBytes))
	m.gauge("store_journal_bytes", "Size of the journal that a restart after a crash would replay.", float64(st.WALBytes))
	m.counter("store_checkpoints_total", "Times that the journal was moved into tables.", st.Checkpoints)
	m.counter("store_cache_hits_total", "Blocks of the database that were found in memory.", uint64(st.CacheHits))
	m.counter("store_cache_misses_total", "Blocks of the database that were read from files.", uint64(st.CacheMisses))
	m.gauge("store_hot_bytes", "Size of the record cache.", float64(st.HotBytes))
	m.gauge("store_hot_limit_bytes", "Size to which the record cache may grow at present.", float64(st.HotLimitBytes))
}

// stall must be current even while the disk hangs, so it never waits for the disk.
func (c collector) stall(m sink) {
	m.gauge("store_stalled", "1 while a disk operation or a write stall takes more than a second. The node then rejects writes.", boolValue(c.Store.Slow() != nil || c.Store.Stalled() != nil))
}

func (c collector) versionLog(m sink) {
	st := c.Store.HistoryStats()
	m.gauge("history_bytes", "Size of the version log before compression. Entries of expired keys count until they would have been trimmed.", float64(st.Bytes))
	m.gauge("history_limit_bytes", "Current size limit of the version log: history_bytes less the receipts' share, or less if disk space is low.", float64(st.LimitBytes))
	m.gauge("receipt_bytes", "Size of the receipts of writes with an idempotency key. Near a quarter of history_bytes, keys are remembered for less than settle_after.", float64(st.ReceiptBytes))
	m.gauge("history_oldest_seconds", "Age of the oldest entry in the version log; 0 if it is empty. It exceeds settle_after during and after the absence of a member.", st.OldestAge.Seconds())
	for reason, n := range st.Trimmed {
		m.counter("history_trimmed_total", "Entries removed from the version log, by reason: age (after settle_after), size (raise history_bytes), disk_space, keyspace_dropped or corrupt.", n, "reason", reason)
	}
}

// disk exports the metrics for disk space and corruption repair.
func (c collector) disk(m sink) {
	if sp := c.Store.Space(); sp.Guarded {
		m.gauge("disk_free_bytes", "Free disk space, minus reserves for unflushed writes and a released ballast file.", float64(sp.Free))
		m.gauge("disk_watermark_bytes", "Free space below which this node rejects writes.", float64(sp.Watermark))
		m.gauge("disk_ballast_bytes", "Size of the reserve file named ballast; 0 if its space was needed.", float64(sp.Ballast))
		m.gauge("disk_full", "1 while this node rejects writes because its disk is full.", boolValue(sp.Full))
		m.counter("disk_full_refused_total", "Writes of clients and of other nodes that were rejected because the disk was full.", sp.Refused)
	}
	st := c.CorruptionStats()
	const corruptHelp = "Corrupt records, by outcome: refilled (from other replicas), discarded (removed), lost (no intact copy on any node) or dropped (left for the next read)."
	m.counter("corrupt_records_total", corruptHelp, st.Lost, "outcome", "lost")
	m.counter("corrupt_records_total", corruptHelp, st.Mended, "outcome", "refilled")
	m.counter("corrupt_records_total", corruptHelp, st.Discarded, "outcome", "discarded")
	m.counter("corrupt_records_total", corruptHelp, st.Dropped, "outcome", "dropped")
	m.counter("corrupt_refill_failures_total", "Failed repairs of corrupt records, which are retried.", st.Failed)
	m.gauge("corrupt_pending", "Corrupt records queued for repair.", float64(st.Pending))
}
