package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"log/slog"
	"net/url"
	"strings"
	"unicode/utf8"

	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// maxAuditBytes bounds each piece of client input in a log record. Keys have their own limit.
const maxAuditBytes = 1024

// requestedEndpoint returns the endpoint that the request asks for, even if it was rejected before
// c.endpoint was set. It returns nil if there is none.
func (c *request) requestedEndpoint() *endpoint {
	if c.endpoint != nil || c.resource == nil {
		return c.endpoint
	}
	e, _ := c.resource.endpoint(string(c.header.Method()))
	return e
}

// isAudited reports whether the request needs the role admin, even if it has no valid token.
func (c *request) isAudited() bool {
	e := c.requestedEndpoint()
	return e != nil && e.role == config.RoleAdmin
}

// auditAttrs describes what an administrative request asked for. Modules and samples are left out.
func (c *request) auditAttrs() []slog.Attr {
	attrs := []slog.Attr{slog.Bool("audit", true)}
	add := func(key string, value []byte) {
		if len(value) > 0 {
			attrs = append(attrs, boundedAttr(key, string(value)))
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
		if c.endpoint.body == bodyModule && len(c.body) > 0 { // identifies a module that was rejected, too
			sum := sha256.Sum256(c.body)
			attrs = append(attrs, slog.String("body_sha256", hex.EncodeToString(sum[:])))
		}
	}
	e := c.requestedEndpoint()
	attrs = append(attrs, slog.Bool("change", e.isChange || e.isWrite))
	attrs = append(attrs, c.targetAttrs(e)...)
	return append(attrs, c.auditNotes...)
}

// targetAttrs names the key or the resolver that the request is about, and its keyspace if c.keyspace is
// not set. It parses the path again, because a rejected request has not got that far.
func (c *request) targetAttrs(e *endpoint) []slog.Attr {
	path, rawQuery, err := splitTarget(c.header.RequestURI())
	if err != nil {
		return nil
	}
	rawKeyspace, rawKey, _ := c.resource.match(path)
	var attrs []slog.Attr
	if c.keyspace == "" {
		name, err := url.PathUnescape(rawKeyspace)
		if err == nil && config.IsKeyspaceName(name) {
			attrs = append(attrs, slog.String("keyspace", name))
		}
	}
	if strings.HasSuffix(c.resource.pattern, "/{key}") {
		q, _ := parseQuery(rawQuery, e.params, e.repeatable...) // after an error, only the path can have the key
		if key, err := q.key(rawKey, c.server.opts.Limits.MaxKeyBytes); err == nil {
			attrs = append(attrs, keyAttr(key))
		}
	}
	if strings.Contains(c.resource.pattern, "/resolver") {
		if info, err := c.server.opts.Keyspaces.Keyspace(c.keyspace); err == nil && info.Resolver != "" {
			attrs = append(attrs, slog.String("active_sha256", info.Resolver))
		}
	}
	return attrs
}

// keyAttr encodes a key that is not UTF-8, because a log in JSON would replace its bytes.
func keyAttr(key []byte) slog.Attr {
	if utf8.Valid(key) {
		return slog.String("key", string(key))
	}
	return slog.String("key_base64", base64.StdEncoding.EncodeToString(key))
}

func boundedAttr(name, value string) slog.Attr {
	return slog.String(name, value[:min(len(value), maxAuditBytes)])
}

// auditModule adds to the audit record the resolver version that the request has acted on, if any.
func (c *request) auditModule(sha256 string) {
	if sha256 != "" {
		c.auditNotes = append(c.auditNotes, slog.String("sha256", sha256))
	}
}

// auditTrial adds to the audit record the key whose stored values a trial merge reads.
func (c *request) auditTrial(r schema.TryRequest) {
	if r.Stored {
		c.auditNotes = append(c.auditNotes, keyAttr(r.KeyBytes()))
	}
}

// auditRestore adds a step of a restore to the audit record. The body is too large for that.
func (c *request) auditRestore(r schema.RestoreRequest) {
	c.auditNotes = append(c.auditNotes, boundedAttr("step", string(r.Step)), boundedAttr("restore", r.ID))
	if r.Module != nil {
		id := resolver.Identity(r.Module.Code, r.Module.Config)
		c.auditModule(hex.EncodeToString(id[:]))
	}
}
