package api

import (
	"slices"
	"strings"

	"dynamo/node/api/httptext"
)

const (
	corsMethods = "GET, HEAD, PUT, POST, PATCH, DELETE"
	// corsExposed lists the response headers that cross-origin scripts may read, in addition to the
	// X-Dynamo-* headers.
	corsExposed = "ETag, Location, Retry-After, Allow, Accept-Patch, WWW-Authenticate, " + headerReplayed + ", " + headerRequestID
	// corsMaxAgeSeconds is the longest time for which Chromium caches a preflight. An origin that is no
	// longer listed gains nothing from it, because each request is checked again.
	corsMaxAgeSeconds = "7200"
)

// corsAllowed lists the request headers that every preflight allows, in addition to the requested ones.
// A browser caches one preflight for each URL, and would repeat it for each write with other headers.
// The wildcard covers metadata, except in old browsers. It never covers Authorization.
func corsAllowed(options []WriteOption) string {
	names := []string{"Authorization", "Content-Type", "Last-Event-ID"}
	for _, o := range options {
		if o.Header != "" && o.Type != OptionMap {
			names = append(names, o.Header)
		}
	}
	return strings.Join(append(names, "*"), ", ")
}

// hasListedOrigin reports whether the request comes from a page in Options.CORSOrigins.
func (c *request) hasListedOrigin() bool {
	origins := c.server.opts.CORSOrigins
	return len(origins) > 0 && slices.Contains(origins, string(c.header.Peek(headerOrigin)))
}

// isPreflight reports whether the request is a CORS preflight, which never has a token.
func (c *request) isPreflight() bool {
	return c.header.IsOptions() && len(c.header.Peek("Access-Control-Request-Method")) > 0 && c.hasListedOrigin()
}

// setCORSHeaders must run after all other response headers are set.
func (c *request) setCORSHeaders() {
	if len(c.server.opts.CORSOrigins) == 0 {
		return
	}
	response := &c.http.Response.Header
	c.setHeader("Vary", strings.TrimPrefix(string(response.Peek("Vary"))+", "+headerOrigin, ", "))
	if !c.hasListedOrigin() {
		return
	}
	c.setHeader("Access-Control-Allow-Origin", string(c.header.Peek(headerOrigin)))
	if c.isPreflight() {
		c.setHeader("Access-Control-Allow-Methods", corsMethods)
		c.setHeader("Access-Control-Max-Age", corsMaxAgeSeconds)
		allowed := corsAllowed(c.server.writeOptions)
		if names := c.list("Access-Control-Request-Headers"); names != "" && httptext.IsPrintable(names) {
			allowed += ", " + names
		}
		c.setHeader("Access-Control-Allow-Headers", allowed)
		return
	}
	exposed := []string{corsExposed}
	for name := range response.All() {
		if strings.HasPrefix(string(name), "X-Dynamo-") {
			exposed = append(exposed, string(name))
		}
	}
	// A browser merges a 304 into its cached response, which has more headers than are listed here.
	// The wildcard covers those, except in old browsers.
	c.setHeader("Access-Control-Expose-Headers", strings.Join(append(exposed, "*"), ", "))
}
