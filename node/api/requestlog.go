package api

import (
	"log/slog"

	"dynamo/internal/logrepeat"
)

// logger returns the logger for the record of a completed request. Audit records are always written. Other
// failures count as repeats if they have the same route, keyspace, error code and token or issuer. The text
// of the error, the client's address and a token's subject vary too much for that.
func (c *request) logger(route string, err error) *slog.Logger {
	if c.isAudited() {
		return logrepeat.Always(c.server.log)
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
