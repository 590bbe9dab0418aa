package metrics

// keyspaces exports a fixed number of series for each keyspace that exists.
func (c collector) keyspaces(m sink) {
	const (
		requestsHelp = "Requests for a keyspace that this node has answered, by kind: read (GET and HEAD), batch, or write (all others)."
		errorsHelp   = "Requests for a keyspace with a 5xx status, by code: overloaded, quota_exceeded or other. Failed lines of a batch do not count."
		bodyHelp     = "Bytes of request bodies (in) and response bodies (out) for a keyspace, without the events of watches."
	)
	for _, h := range c.Horizons() {
		m.gauge("keyspace_horizon_seconds", "How far back the cluster remembers the writes of a keyspace: settle_after, or less after a restore or if a node lacks the space.", h.Seconds, "keyspace", h.Keyspace)
		m.gauge("keyspace_horizon_shortened", "1 if the horizon of a keyspace is shorter than settle_after because a node lacks the space.", boolValue(h.ShortenedBy != ""), "keyspace", h.Keyspace)
	}
	for _, k := range c.Usage() {
		m.counter("keyspace_requests_total", requestsHelp, k.Reads, "keyspace", k.Name, "kind", "read")
		m.counter("keyspace_requests_total", requestsHelp, k.Writes, "keyspace", k.Name, "kind", "write")
		m.counter("keyspace_requests_total", requestsHelp, k.Batches, "keyspace", k.Name, "kind", "batch")
		m.counter("keyspace_batch_lines_total", "Lines of the batches for a keyspace.", k.BatchLines, "keyspace", k.Name)
		m.counter("keyspace_errors_total", errorsHelp, k.Overloaded, "keyspace", k.Name, "code", "overloaded")
		m.counter("keyspace_errors_total", errorsHelp, k.OverQuota, "keyspace", k.Name, "code", "quota_exceeded")
		m.counter("keyspace_errors_total", errorsHelp, k.OtherErrors, "keyspace", k.Name, "code", "other")
		m.counter("keyspace_body_bytes_total", bodyHelp, k.ReceivedBytes, "keyspace", k.Name, "direction", "in")
		m.counter("keyspace_body_bytes_total", bodyHelp, k.SentBytes, "keyspace", k.Name, "direction", "out")
		m.seconds("keyspace_request_seconds_total", "Duration of the requests for a keyspace, including the wait for a slot, without long polls.", k.RequestSeconds, "keyspace", k.Name)
		m.seconds("keyspace_merge_seconds_total", "Time spent in the resolvers of a keyspace, for any purpose.", k.MergeSeconds, "keyspace", k.Name)
		m.counter("keyspace_merge_failures_total", "Merges of a keyspace that failed in a read, a write or a collapse.", k.MergeFailures, "keyspace", k.Name)
		m.gauge("keyspace_stored_bytes", "Size of the keys of a keyspace that have a value on this node, before compression.", float64(k.StoredBytes), "keyspace", k.Name)
		m.gauge("keyspace_stored_bytes_estimated", "1 if dynamo_keyspace_stored_bytes is the compressed size of the keyspace's tables instead, as it is after a restart.", boolValue(k.Estimated), "keyspace", k.Name)
		m.gauge("keyspace_history_bytes", "Size of the version log of a keyspace on this node.", float64(k.HistoryBytes), "keyspace", k.Name)
		if k.MaxBytes > 0 {
			m.gauge("keyspace_max_bytes", "Storage quota (max_bytes) of a keyspace, if it has one.", float64(k.MaxBytes), "keyspace", k.Name)
		}
	}
}
