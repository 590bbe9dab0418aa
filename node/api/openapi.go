package api

import (
	"fmt"
	"sync"

	"dynamo/node/api/internal/openapi"
	"dynamo/node/config"
)

func (s *Server) openAPIRoutes() []resource {
	build := sync.OnceValues(func() ([]byte, error) { return describeRoutes(s.table()) })
	handle := func(c *request) error {
		document, err := build()
		if err != nil {
			return fmt.Errorf("build the OpenAPI document: %w", err)
		}
		return c.respondText(mediaJSON, document)
	}
	return []resource{{pattern: "/v1/openapi.json", endpoints: []endpoint{{method: get, role: config.RoleRead, handle: handle}}}}
}

func describeRoutes(table []resource) ([]byte, error) {
	var routes []openapi.Route
	for _, r := range table {
		for _, e := range r.endpoints {
			routes = append(routes, openapi.Route{Method: e.method, Path: r.pattern, Role: string(e.role), Grants: e.grants != grantsClosed, Query: e.params, Repeatable: e.repeatable, Conditions: e.conditions})
		}
	}
	return openapi.Build(routes)
}
