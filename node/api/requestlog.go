package api

import (
	"log/slog"

	"dynamo/internal/logrepeat"
)

// isExpectedToBeQuick reports whether the request is one of an application that does not wait by design, as long
// polls, watches and administrative requests do. It is false if the request was rejected before it got a deadline.
func (c *request) isExpectedToBeQuick() bool {
	if c.context == nil || c.keyspace == "" {
		return false
	}
	return c.endpoint.wait != waitLong && !c.isLongPoll && !c.isAudited()
}

// logger returns the logger for the record of a completed request. Failures count as repeats if they have the
// same route, keyspace, error code and token or issuer. The text of the error, the client's address and a token's
// subject vary too much for that.
func (c *request) logger(route string, err error) *slog.Logger {
	if c.isAudited() {
		return c.auditLogger()
	}
	var sender string
	switch {
	case c.caller.static != nil:
		sender = c.caller.static.name
	case c.caller.signed != nil:
		sender = c.caller.signed.Issuer
	}
	var code string
	if err != nil {
		code = string(asProblem(err, false).Code)
	}
	return logrepeat.By(c.server.log, string(c.header.Method()), route, c.keyspace, sender, code)
}

// auditLogger returns the logger for an audit record. Those are always written, unless the request was rejected
// before its sender was authenticated. Anybody can send such requests, so they count as repeats if they have the
// same host and status.
func (c *request) auditLogger() *slog.Logger {
	// The endpoint is set after authentication. In a cluster without tokens, the caller never is.
	isAuthenticated := c.endpoint != nil || c.caller != (caller{})
	if isAuthenticated {
		return logrepeat.Always(c.server.log)
	}
	return logrepeat.By(c.server.log, "audit", c.http.RemoteIP().String(), itoa(c.http.Response.StatusCode()))
}
