package api

import (
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/httptext"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Conditional request headers (RFC 9110, section 13.1).
const (
	headerIfMatch           = "If-Match"
	headerIfNoneMatch       = "If-None-Match"
	headerIfUnmodifiedSince = "If-Unmodified-Since"
)

// matchConditions are those of writes. A date has whole seconds, so If-Unmodified-Since would let two writes win.
func matchConditions() []string { return []string{headerIfMatch, headerIfNoneMatch} }

func allConditions() []string {
	return []string{headerIfMatch, headerIfNoneMatch, headerIfUnmodifiedSince}
}

// writeConditions are the conditions of a write, from its headers or from a line of a batch. Each is nil if it is absent.
type writeConditions struct {
	ifMatch, ifNoneMatch *string
	// ifGone is that of an operation. For a put, it is no condition on the current value; see parseIfGone.
	ifGone *string
}

func (c *request) conditions() writeConditions {
	optional := func(name string) *string {
		if !c.hasHeader(name) {
			return nil
		}
		return new(c.list(name))
	}
	w := writeConditions{ifMatch: optional(headerIfMatch), ifNoneMatch: optional(headerIfNoneMatch)}
	if c.isOperation() {
		w.ifGone = optional(headerIfGone)
	}
	return w
}

func lineConditions(l schema.BatchLine) writeConditions {
	return writeConditions{ifMatch: l.IfMatch, ifNoneMatch: l.IfNoneMatch, ifGone: l.IfGone}
}

// hasMatch reports whether the write has If-Match or If-None-Match.
func (w writeConditions) hasMatch() bool { return w.ifMatch != nil || w.ifNoneMatch != nil }

// setIn validates the conditions, and adds them to r.
func (w writeConditions) setIn(r *coordinator.WriteRequest) error {
	switch {
	case w.ifNoneMatch != nil && *w.ifNoneMatch != "*":
		return badRequest("If-None-Match of a write can only be *")
	case w.ifGone != nil && !strings.EqualFold(*w.ifGone, "refuse"):
		return badRequest("%s of an operation must be refuse, not %.64q", headerIfGone, *w.ifGone)
	case w.ifGone != nil && w.ifNoneMatch != nil:
		return badRequest("%s requires a value and If-None-Match requires none; send one of them", headerIfGone)
	}
	r.IfNoneMatch = w.ifNoneMatch != nil
	if w.ifMatch != nil {
		return parseIfMatch(*w.ifMatch, r) // which requires a value too
	}
	r.RefuseIfGone = w.ifGone != nil
	return nil
}

func parseIfMatch(header string, r *coordinator.WriteRequest) error {
	if header == "*" {
		r.IfMatch = header
		return nil
	}
	// Compressing proxies weaken the ETag, but it still identifies the same versions.
	tags, ok := httptext.ParseETags(header)
	switch {
	case !ok:
		return badRequest(`If-Match must be "*" or a list of ETags, quotes included`)
	case len(tags) == 1:
		r.IfMatch = tags[0]
	default:
		r.IfMatchAny = tags
	}
	return nil
}

// rejectUnsupportedConditions rejects a request that may change something and has a condition that
// its handler would ignore. The status is not 412, on which a client would read again and retry.
func (c *request) rejectUnsupportedConditions() error {
	if c.endpoint.method == get || c.endpoint.method == fasthttp.MethodOptions {
		return nil
	}
	for _, name := range allConditions() {
		if !slices.Contains(c.endpoint.conditions, name) && len(c.header.PeekAll(name)) > 0 {
			if name == headerIfUnmodifiedSince && c.hasHeader(headerIfMatch) && c.list(headerIfMatch) != "*" {
				continue // the ETag takes its place (RFC 9110, section 13.1.4)
			}
			return badRequest("%s %s does not support %s; supported conditions: %s",
				c.endpoint.method, c.resource.pattern, name, orNone(c.endpoint.conditions))
		}
	}
	return nil
}

// checkExistence evaluates If-Match and If-None-Match for a kind of resource that has no ETag, so
// that only "*" can match. If done is true, the request ends with err or with 304.
func (c *request) checkExistence(kind string, exists bool) (done bool, err error) {
	var detail string
	switch ifMatch := len(c.header.PeekAll(headerIfMatch)) > 0; {
	case ifMatch && !exists:
		detail = "If-Match: the " + kind + " does not exist"
	case ifMatch && c.list(headerIfMatch) != "*":
		detail = "If-Match: " + kind + "s have no ETag, so only * matches"
	case !exists || c.list(headerIfNoneMatch) != "*":
		return false, nil
	case c.header.IsGet() || c.header.IsHead():
		c.http.Response.SetStatusCode(fasthttp.StatusNotModified)
		return true, nil
	default:
		detail = "If-None-Match: the " + kind + " already exists"
	}
	return true, &problem.Error{Code: problem.PreconditionFailed, Detail: detail}
}
