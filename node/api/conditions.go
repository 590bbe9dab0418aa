package api

import (
	"slices"

	"github.com/valyala/fasthttp"

	"dynamo/node/problem"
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
