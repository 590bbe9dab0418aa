package api

import (
	"bytes"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/services/usage"
)

// showUsage handles GET /v1/cluster/usage. It omits keyspaces that the token does not cover.
func (s *Server) showUsage(c *request) error {
	if s.opts.Usage == nil {
		return &problem.Error{Code: problem.NotFound, Detail: "this node does not count the usage of keyspaces"}
	}
	all := s.opts.Usage.Collect(c.context)
	for i := range all.Nodes {
		n := &all.Nodes[i]
		n.Keyspaces = slices.DeleteFunc(n.Keyspaces, func(k schema.KeyspaceUsage) bool { return !c.caller.covers(k.Name) })
	}
	return c.respondJSON(fasthttp.StatusOK, all)
}

// countUsage adds a completed request to the usage of its keyspace. A request without permission is not
// counted, because it does not come from the keyspace's users.
func (c *request) countUsage(status int, took time.Duration, sentBytes int, err error) {
	tracker := c.server.opts.Usage
	isDenied := status == fasthttp.StatusForbidden || status == fasthttp.StatusUnauthorized
	if tracker == nil || c.keyspace == "" || c.endpoint.open || isDenied || c.isCoalesced() {
		return
	}
	r := usage.Request{Kind: usage.Write, ReceivedBytes: len(c.body), SentBytes: sentBytes}
	switch {
	case c.header.IsGet() || c.header.IsHead() || c.resource.pattern == watchPattern:
		r.Kind = usage.Read
	case c.resource.pattern == keysPattern && c.header.IsPost():
		r.Kind = usage.Batch
		if err == nil {
			r.Lines = countLines(c.body)
		}
	}
	if !c.isLongPoll { // which mostly waits
		r.Duration = took
	}
	if status >= fasthttp.StatusInternalServerError && err != nil {
		r.Failure = asProblem(err, false).Code
	}
	tracker.CountRequest(c.keyspace, r)
}

// countLines returns the number of lines that are not blank.
func countLines(body []byte) int {
	n := 0
	for line := range bytes.Lines(body) {
		if len(bytes.TrimSpace(line)) > 0 {
			n++
		}
	}
	return n
}
