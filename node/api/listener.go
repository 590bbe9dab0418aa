package api

import (
	"cmp"
	"errors"
	"fmt"
	"net"

	"github.com/valyala/fasthttp"

	"dynamo/internal/logrepeat"
	"dynamo/node/api/door"
	"dynamo/node/problem"
)

func (s *Server) newDoor() *door.Door {
	o := door.Options{
		Limit:            s.opts.Limits.MaxConnections,
		AllowPlaintext:   s.opts.AllowPlaintext,
		HandshakeTimeout: s.opts.Limits.ClientTimeout,
		RequiresToken:    s.requiresToken,
		Response:         s.refusal,
		OnRefused:        func() { s.metrics.refused.Inc() },
		OnEvicted:        s.logEvictedConnection,
		OnHandshakeError: s.logHandshakeError,
		Now:              s.opts.Now,
		Logger:           s.log,
	}
	if s.opts.TLS != nil {
		o.TLS = s.opts.TLS.HTTPConfig()
	}
	return door.New(s.opts.Listener, o)
}

func (s *Server) logHandshakeError(client net.Addr, err error) {
	var reason string
	if errors.Is(err, door.ErrPlaintext) || errors.Is(err, door.ErrNoTLS) {
		reason = err.Error()
	} else {
		reason = s.opts.TLS.ExplainAlert(err)
	}
	// Raw error texts may contain client input, so they would never count as repeats.
	host, _, _ := net.SplitHostPort(client.String())
	logrepeat.By(s.log, host, reason).Warn("client handshake failed", "client", client.String(), "err", cmp.Or(reason, err.Error()))
}

// refusal returns the response to a connection that is rejected before a request is read.
func (s *Server) refusal(cause error) []byte {
	e := &problem.Error{Code: problem.BadRequest, Detail: cause.Error()}
	if errors.Is(cause, door.ErrLimit) {
		e.Code, e.Retryable = problem.Overloaded, true
	}
	return s.rawResponse(e, s.requestID(""))
}

// rawResponse returns the complete HTTP response for an error that no handler sends. It ends the connection.
func (s *Server) rawResponse(e *problem.Error, id string) []byte {
	retryAfter := ""
	if e.Retryable {
		retryAfter = "Retry-After: " + retryAfterSeconds + "\r\n"
	}
	p := s.describe(e, id, false)
	body := problemBytes(p)
	return fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n"+
		"%s%s: %s\r\n%s: %s\r\n%s: %s\r\nConnection: close\r\n\r\n%s",
		p.Status, fasthttp.StatusMessage(p.Status), len(body),
		retryAfter, headerNode, s.opts.Node, headerRequestID, id, headerSniff, noSniff, body)
}
