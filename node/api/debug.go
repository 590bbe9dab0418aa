package api

import (
	"github.com/valyala/fasthttp"

	"dynamo/node/config"
	"dynamo/node/schema"
)

// Faults lets tests inject network partitions and inspect a node's replicas.
type Faults interface {
	// Cut blocks all traffic to and from nodes. Cut(nil) restores it.
	Cut(nodes []string) error
	// Partitions summarizes the partitions for which this node is a primary.
	Partitions() []schema.PartitionCopy
}

// debugRoutes returns no routes unless fault injection is enabled.
func (s *Server) debugRoutes() []resource {
	if s.opts.Faults == nil {
		return nil
	}
	return []resource{
		{pattern: "/v1/debug/partitions", endpoints: []endpoint{{method: get, role: config.RoleAdmin, handle: s.partitions}}},
		{pattern: "/v1/debug/cut", endpoints: []endpoint{{method: put, role: config.RoleAdmin, body: bodyJSON, isChange: true, handle: s.cut}}},
	}
}

// cut handles PUT /v1/debug/cut: fault injection for tests.
func (s *Server) cut(c *request) error {
	var body struct {
		Nodes *[]string `json:"nodes"`
	}
	if err := c.decode(&body); err != nil {
		return err
	}
	if body.Nodes == nil {
		return badRequest(`cut requires {"nodes":[…]}; an empty list restores all traffic`)
	}
	return c.noContent(s.opts.Faults.Cut(*body.Nodes))
}

// partitions handles GET /v1/debug/partitions. Primaries with equal sums hold identical data.
func (s *Server) partitions(c *request) error {
	return c.respondJSON(fasthttp.StatusOK, map[string]any{"partitions": s.opts.Faults.Partitions()})
}
