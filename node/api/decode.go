package api

import (
	"github.com/valyala/fasthttp"

	"dynamo/internal/fair"
	"dynamo/node/config"
	"dynamo/node/model/valuediff/yjs"
	"dynamo/node/schema"
)

func (s *Server) decodeRoutes() []resource {
	return []resource{
		{pattern: "/v1/keyspaces/{keyspace}/decode", endpoints: []endpoint{
			{method: post, role: config.RoleRead, params: []string{"timeout"}, body: bodyValue, handle: s.decodeValue},
		}},
	}
}

// decodeValue handles POST /v1/keyspaces/{keyspace}/decode, which makes a binary value readable.
func (s *Server) decodeValue(c *request) error {
	content := c.memory.account.NewReservation()
	if err := content.Await(c.context, fair.MaxWait(c.context), yjs.MemoryBytes(len(c.body))); err != nil {
		return err
	}
	defer content.Clear()
	var out schema.DecodedValue
	if roots, ok := yjs.Content(c.body); ok {
		out = schema.DecodedValue{Format: "yjs", Content: roots}
	}
	return c.respondJSON(fasthttp.StatusOK, out)
}
