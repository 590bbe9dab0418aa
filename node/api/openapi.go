package api

import (
	"fmt"
	"slices"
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
	options := WriteOptions()
	for _, r := range table {
		for _, e := range r.endpoints {
			routes = append(routes, openapi.Route{Method: e.method, Path: r.pattern, Role: string(e.role), Grants: e.grants != grantsClosed, Query: e.params, Repeatable: e.repeatable, Headers: headersOf(e, options)})
		}
	}
	var described []openapi.Option
	for _, o := range options {
		d := openapi.Option{Field: o.Field, Description: o.Description, IsBoolean: o.Type == OptionBoolean, IsInteger: o.Type == OptionInteger}
		if o.Type != OptionMap { // OpenAPI cannot describe a prefix
			d.Header = o.Header
		}
		d.Ops = slices.DeleteFunc([]string{"put", "delete", "update"}, func(op string) bool { return o.LineKinds&kindOfLine(op) == 0 })
		described = append(described, d)
	}
	return openapi.Build(routes, described)
}

// headersOf returns the options and the conditions that an endpoint takes.
func headersOf(e endpoint, options []WriteOption) (names []string) {
	for _, o := range options {
		if o.Kinds&e.kind != 0 && o.Type != OptionMap && !slices.Contains(e.conditions, o.Header) {
			names = append(names, o.Header)
		}
	}
	return append(names, e.conditions...)
}
