package api

import (
	"bytes"
	"log/slog"
)

// maxAuditBytes bounds each piece of client input in a log record.
const maxAuditBytes = 1024

// isAudited reports whether the request asks for an administrative change, even without a valid token.
func (c *request) isAudited() bool {
	e := c.endpoint
	if e == nil && c.resource != nil {
		e, _ = c.resource.endpoint(string(c.header.Method()))
	}
	return e != nil && e.isChange
}

// auditAttrs describes what an administrative request asked for. Modules and samples are left out.
func (c *request) auditAttrs() []slog.Attr {
	attrs := []slog.Attr{slog.Bool("audit", true)}
	add := func(key string, value []byte) {
		if len(value) > 0 {
			attrs = append(attrs, slog.String(key, string(value[:min(len(value), maxAuditBytes)])))
		}
	}
	add("forwarded_for", []byte(c.list("X-Forwarded-For")))
	// Log the query and body only if the request passed validation. The query of a rejected request
	// may contain anything, even a token.
	if c.context != nil {
		_, query, _ := bytes.Cut(c.header.RequestURI(), []byte("?"))
		add("query", query)
		if c.endpoint.body == bodyJSON {
			add("body", c.body)
		}
	}
	return attrs
}
