package api

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/prometheus/common/expfmt"

	"dynamo/node/problem"
)

// monitoringRoutes returns the routes for load balancers and monitoring.
func (s *Server) monitoringRoutes() []resource {
	return []resource{
		{pattern: "/healthz", endpoints: []endpoint{{method: get, open: true, handle: s.health}}},
		{pattern: "/readyz", endpoints: []endpoint{{method: get, open: true, params: []string{"quorum", "synced"}, handle: s.readiness}}},
		{pattern: "/metrics", endpoints: []endpoint{{method: get, open: true, handle: s.showMetrics}}},
	}
}

// health handles GET /healthz, the liveness check.
func (s *Server) health(c *request) error {
	return c.respondText("text/plain; charset=utf-8", []byte("ok\n"))
}

var errStopping = errors.New("the node is stopping")

// readiness handles GET /readyz. It succeeds if the node can coordinate requests. With quorum=true,
// enough nodes for reads and writes must also be reachable. quorum=majority also needs half of the
// members, and fails while this node is being refilled, is slow, or has withdrawn because its disk hangs. With
// synced=true, the node must also have caught up with the members that it reaches.
func (s *Server) readiness(c *request) error {
	level, _ := c.query.get("quorum")
	majority := level == "majority" && s.opts.Majority != nil
	quorum, err := c.query.boolean("quorum", false)
	if majority {
		quorum = true
	} else if err != nil {
		return badRequest("quorum=%q must be true, false or majority", level)
	}
	synced, err := c.query.boolean("synced", false)
	if err != nil {
		return err
	}
	if err = s.opts.Ready(); err == nil && quorum {
		err = s.opts.Quorum()
	}
	if err == nil && majority {
		err = cmp.Or(s.opts.Majority(), s.checkPrompt())
	}
	if withdrawn := s.opts.Disk.Withdrawn(); majority && withdrawn != nil {
		return withdrawn
	}
	if err == nil && majority && s.opts.Refilled != nil {
		err = s.opts.Refilled(c.context)
	}
	if err == nil && synced {
		err = s.opts.Cluster.CheckSynced(c.context)
	}
	if s.door.Draining() {
		err = errStopping
	}
	if err != nil {
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true}
	}
	return c.respondText("text/plain; charset=utf-8", []byte("ready\n"))
}

// showMetrics handles GET /metrics. A collector that fails is logged and left out.
func (s *Server) showMetrics(c *request) error {
	if s.opts.PrivateMetrics {
		if err := c.authenticate(); err != nil {
			return err
		}
		if err := c.caller.allowsAllKeyspaces(); err != nil { // metrics name every keyspace
			return err
		}
	}
	if s.opts.Metrics == nil {
		return &problem.Error{Code: problem.NotFound, Detail: "metrics are disabled on this node"}
	}
	families, err := s.opts.Metrics.Gather()
	if err != nil {
		s.log.Warn("failed to gather some metrics", "err", err)
		if len(families) == 0 {
			return fmt.Errorf("metrics: %w", err)
		}
	}
	format := expfmt.NewFormat(expfmt.TypeTextPlain)
	var b bytes.Buffer
	enc := expfmt.NewEncoder(&b, format)
	for _, f := range families {
		if err := enc.Encode(f); err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
	}
	return c.respondText(string(format), b.Bytes())
}

func (c *request) respondText(contentType string, body []byte) error {
	c.http.Response.Header.SetContentType(contentType)
	c.http.Response.SetBodyRaw(body)
	return nil
}
