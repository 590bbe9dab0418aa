package api

import (
	"context"
	"math"
	"slices"

	"github.com/valyala/fasthttp"

	"dynamo/node/config"
	"dynamo/node/schema"
)

// Trash administers dropped keyspaces. Generation 0 means the most recent one.
type Trash interface {
	Trash() schema.Trash
	PurgeKeyspace(ctx context.Context, name string, generation uint64) error
	UndeleteKeyspace(ctx context.Context, name string, generation uint64, acceptLoss bool) (schema.KeyspaceInfo, error)
}

func (s *Server) trashRoutes() []resource {
	return []resource{
		{pattern: "/v1/trash", endpoints: []endpoint{
			{method: get, role: config.RoleRead, handle: s.listTrash},
		}},
		{pattern: "/v1/keyspaces/{keyspace}/undelete", endpoints: []endpoint{{
			method: post, role: config.RoleAdmin, params: []string{"generation", "accept_data_loss", "timeout"},
			wait: waitLong, isWrite: true, isChange: true, handle: s.undeleteKeyspace,
		}}},
	}
}

// listTrash handles GET /v1/trash. It lists the keyspaces that the token may see.
func (s *Server) listTrash(c *request) error {
	trash := s.opts.Keyspaces.Trash()
	trash.Keyspaces = slices.DeleteFunc(trash.Keyspaces, func(k schema.TrashedKeyspace) bool { return !c.caller.covers(k.Name) })
	return c.respondJSON(fasthttp.StatusOK, trash)
}

// undeleteKeyspace handles POST /v1/keyspaces/{keyspace}/undelete.
func (s *Server) undeleteKeyspace(c *request) error {
	generation, err := c.query.generation()
	if err != nil {
		return err
	}
	acceptLoss, err := c.query.boolean("accept_data_loss", false)
	if err != nil {
		return err
	}
	info, err := s.opts.Keyspaces.UndeleteKeyspace(c.context, c.keyspace, generation, acceptLoss)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, info)
}

func (q query) generation() (uint64, error) {
	n, err := q.number("generation", 0, 1, math.MaxInt32)
	return uint64(n), err
}
