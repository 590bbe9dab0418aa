package metrics

func (c collector) members(m sink) {
	v := c.Members.View()
	for _, mem := range v.Members {
		m.gauge("member_reachable", "Whether a member has answered this node and can still be reached.", boolValue(c.Members.Responding(mem.ID)), "member", mem.ID)
		m.gauge("member_partitions", "Partitions whose token a member holds.", float64(v.Ring.Tokens(mem.ID)), "member", mem.ID)
	}
	m.gauge("clock_offset_seconds", "Offset of this node's clock from the majority; positive means ahead.", c.ClockOffsets()[c.Self].Seconds())
	m.gauge("metadata_version", "Version of the cluster metadata.", float64(v.Version))
	m.gauge("ready", "Whether /readyz answers 200.", boolValue(c.Readiness() == nil))
}

func (c collector) peers(m sink) {
	st := c.PeerStats()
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

func (c collector) certificates(m sink) {
	for _, cert := range c.Certificates {
		m.gauge("tls_certificate_expiry_timestamp_seconds", "When the certificate in use or its CA expires.", float64(cert.Expiry().Unix()), "certificate", cert.Name)
		m.gauge("tls_reload_failing", "Whether the certificate files are unusable, so that their previous contents stay in use.", boolValue(cert.Failing()), "certificate", cert.Name)
	}
}

func (c collector) issuers(m sink) {
	for _, i := range c.Issuers() {
		m.gauge("issuer_keys", "Keys with which this node verifies the tokens of an issuer.", float64(i.Keys), "issuer", i.Name)
		m.gauge("issuer_reload_failing", "Whether the last load of an issuer's jwks has failed, so that its previous keys stay in use.", boolValue(i.Failing), "issuer", i.Name)
	}
}

func (c collector) backups(m sink) {
	v := c.Members.View()
	for _, ks := range v.Keyspaces() {
		m.gauge("backup_last_success_timestamp_seconds", "Start of the keyspace's last complete backup; 0 if there was none.",
			float64(max(v.LastBackup(ks).Unix(), 0)), "keyspace", ks.Name)
	}
}
