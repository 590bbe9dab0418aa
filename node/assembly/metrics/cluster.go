package metrics

// availability exports the metrics that must be current even while the disk hangs. It never waits for the disk.
func (c collector) availability(m sink) {
	isSlow := c.Store.Slow() != nil
	aside := c.Aside()
	m.gauge("build_info", "Always 1. The label is the release that this node runs.", 1, "release", c.Release)
	m.gauge("ready", "1 if /readyz answers 200.", boolValue(c.Readiness() == nil))
	for _, mem := range c.Members.View().Members {
		isHung := c.Members.DiskHung(mem.ID) || (mem.ID == c.Self && isSlow)
		m.gauge("member_reachable", "1 if the member has answered this node and is still reachable.", boolValue(isHung || c.Members.Responding(mem.ID)), "member", mem.ID)
		m.gauge("member_disk_hung", "1 while the member answers, but its disk hangs or needs more than a second for one operation. Requests then avoid it.", boolValue(isHung), "member", mem.ID)
		m.gauge("member_slow", "1 while the member has handed over its queues, because it answers most members much more slowly than it did.", boolValue(mem.ID == aside), "member", mem.ID)
	}
}

func (c collector) members(m sink) {
	v := c.Members.View()
	for _, mem := range v.Members {
		m.gauge("member_partitions", "Partitions for which the member is the first primary.", float64(v.Ring.Tokens(mem.ID)), "member", mem.ID)
	}
	m.gauge("clock_offset_seconds", "Offset of this node's clock from the median; positive if it is ahead.", c.ClockOffsets()[c.Self].Seconds())
	m.gauge("metadata_version", "Version of the cluster metadata. It is equal on all nodes after a moment.", float64(v.Version))
}

func (c collector) peers(m sink) {
	st := c.PeerStats()
	m.counter("peer_calls_total", "Requests sent to other nodes.", st.Calls)
	m.counter("peer_call_failures_total", "Requests to other nodes that failed.", st.Failures)
	m.counter("peer_requests_total", "Requests received from other nodes.", st.Requests)
	m.counter("peer_overloaded_total", "Requests from other nodes that were rejected because of overload.", st.Overloaded)
	const bytesHelp = "Bytes received from other nodes (in) and sent to them (out)."
	m.counter("peer_bytes_total", bytesHelp, st.BytesIn, "direction", "in")
	m.counter("peer_bytes_total", bytesHelp, st.BytesOut, "direction", "out")
	const connectionsHelp = "Open connections with other nodes."
	m.gauge("peer_connections", connectionsHelp, float64(st.ConnectionsIn), "direction", "in")
	m.gauge("peer_connections", connectionsHelp, float64(st.ConnectionsOut), "direction", "out")
	m.counter("peer_refused_total", "Connections that ended because one node rejected the other.", st.Refused)
}

func (c collector) certificates(m sink) {
	for _, cert := range c.Certificates {
		m.gauge("tls_certificate_expiry_timestamp_seconds", "When a TLS certificate in use or its CA expires, by certificate: node, or http if there is a separate one.", float64(cert.Expiry().Unix()), "certificate", cert.Name)
		m.gauge("tls_reload_failing", "1 while the TLS certificate files are unusable and their previous contents stay in use.", boolValue(cert.Failing()), "certificate", cert.Name)
	}
}

func (c collector) issuers(m sink) {
	for _, i := range c.Issuers() {
		m.gauge("issuer_keys", "Keys with which this node verifies the tokens of an issuer. With 0, it answers 503 to the issuer's tokens.", float64(i.Keys), "issuer", i.Name)
		m.gauge("issuer_reload_failing", "1 while an issuer's jwks cannot be loaded and its previous keys stay in use.", boolValue(i.Failing), "issuer", i.Name)
	}
}

func (c collector) backups(m sink) {
	v := c.Members.View()
	for _, ks := range v.Keyspaces() {
		m.gauge("backup_last_success_timestamp_seconds", "Start of the keyspace's last complete backup; 0 if there was none.",
			float64(max(v.LastBackup(ks).Unix(), 0)), "keyspace", ks.Name)
	}
}
