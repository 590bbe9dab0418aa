package api

import (
	"bytes"
	"errors"

	"dynamo/node/model/quorum"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	pathAdvice = "values are at /v1/kv/KEYSPACE/KEY, health checks at /healthz and /readyz, and the web console at /; " +
		"/v1/openapi.json lists all routes"
	putAdvice    = "to store a value, use PUT /v1/kv/KEYSPACE/KEY (curl -X PUT)"
	uploadAdvice = "with curl, send a file with --data-binary @FILE, because -d removes line breaks and other bytes"
)

// addAdvice adds the next step to an error response, where that depends on the HTTP request.
func (c *request) addAdvice(p *schema.Problem, err error) {
	code := problem.Code(p.Code)
	switch {
	case p.Detail == problem.UnknownPathDetail:
		p.Hint = pathAdvice
	case c.resource == nil:
	case code == problem.OperationRefused && c.header.IsPost():
		p.Hint = "POST runs an operation; " + putAdvice
	case code == problem.MethodNotAllowed && c.mayMeanPut():
		p.Detail += "; " + putAdvice
	case (code == problem.ResolverInvalid || code == problem.BadRequest) && c.mayBeDamagedUpload():
		p.Detail += "; " + uploadAdvice
	case code == problem.QuorumUnmet && errors.Is(err, quorum.ErrTooFew):
		if advice := c.quorumAdvice(); advice != "" {
			p.Detail += "; " + advice
		}
	}
}

// mayMeanPut reports whether the request is an operation, or a PUT that lacks the keyspace or the key.
func (c *request) mayMeanPut() bool {
	return c.resource.pattern == valuePattern || (c.resource.pattern == keysPattern && c.header.IsPut())
}

// mayBeDamagedUpload reports whether the request uploads a resolver as "curl -d @FILE" does.
func (c *request) mayBeDamagedUpload() bool {
	_, isBuiltin := c.query.get("builtin")
	hasFile := c.endpoint != nil && c.endpoint.body == bodyModule && !isBuiltin
	hasWholeBody := c.bodyRead || c.header.ContentLength() == 0
	fromCurl := bytes.HasPrefix(c.header.UserAgent(), []byte("curl/"))
	return hasFile && hasWholeBody && fromCurl && !bytes.Contains(c.body, []byte("\n"))
}

// quorumAdvice names the parameters with which an isolated node serves the request, or returns "".
func (c *request) quorumAdvice() string {
	isConditional := len(c.header.Peek(headerIfMatch))+len(c.header.Peek(headerIfNoneMatch)) > 0
	switch {
	case c.resource.pattern != valuePattern:
		return ""
	case !c.endpoint.isWrite:
		return "use another node, or r=1 to read from one replica, which may be stale"
	case isConditional: // it needs a majority, whatever its quorums are
		return ""
	}
	// Some writes read the key first.
	return "use another node, or w=1 and r=1 to write to one replica, which is less durable"
}
