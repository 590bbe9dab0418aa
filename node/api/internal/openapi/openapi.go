// Package openapi builds the OpenAPI description of the HTTP API. Paths, roles and the names of
// query parameters and headers come from the server's tables, and most bodies from the types
// of package schema. This package adds the rest.
package openapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dynamo/node/schema"
)

// Route is one method of a path.
type Route struct {
	Method, Path string
	// Role is empty if the route needs no token.
	Role string
	// Grants is true if the route accepts signed tokens.
	Grants bool
	// Query has the names of the query parameters, and Headers those of a write's options and of the conditions.
	Query, Headers []string
	// Repeatable has the query parameters that may be given several times.
	Repeatable []string
}

// Option is an option of a write. It has a Header, a Field of a batch line for Ops, or both.
type Option struct {
	Header, Field, Description string
	Ops                        []string
	IsBoolean, IsInteger       bool
}

// object is a JSON object in the document.
type object = map[string]any

// Build returns the document as JSON. It fails if a route or parameter has no description.
func Build(routes []Route, options []Option) ([]byte, error) {
	s := schemas{}
	operations, parameters := describeOperations(s), describeParameters()
	for _, o := range options {
		o.describe(parameters, s.properties("BatchLine"))
	}
	if err := s.addDescriptions(); err != nil {
		return nil, err
	}
	paths := map[string]object{}
	for _, r := range routes {
		if isInternal(r.Path) {
			continue
		}
		op, ok := operations[r.Method+" "+r.Path]
		if !ok {
			return nil, fmt.Errorf("%s %s is missing in describeOperations", r.Method, r.Path)
		}
		encoded, err := op.encode(r, parameters)
		if err != nil {
			return nil, err
		}
		if paths[r.Path] == nil {
			paths[r.Path] = object{}
		}
		paths[r.Path][strings.ToLower(r.Method)] = encoded
	}
	return json.Marshal(object{
		"openapi": "3.0.3",
		"info": object{
			"title": "dynamo", "version": "1",
			"description": "A key-value store with server-side merges. Every node serves every request. " +
				"Tokens are required only if the cluster file defines any. Later releases may add fields to responses.",
		},
		"servers":  []object{{"url": "/"}},
		"security": []object{{"token": []string{}}, {}},
		"paths":    paths,
		"components": object{
			"schemas": s, "parameters": parameters, "headers": describeResponseHeaders(),
			"responses": object{"Problem": body("An error (RFC 9457).", object{mediaProblem: s.output(schema.Problem{})})},
			"securitySchemes": object{"token": object{
				"type": "http", "scheme": "bearer",
				"description": "A token from the cluster file, or a JWT with grants that one of its issuers has signed.",
			}},
		},
	})
}

// isInternal reports whether a path's bodies may change between releases.
func isInternal(path string) bool {
	return slices.ContainsFunc([]string{"/v1/backup", "/v1/restore/", "/v1/debug/"}, func(prefix string) bool {
		return strings.HasPrefix(path, prefix)
	})
}

// operation describes a route.
type operation struct {
	id, summary string
	headers     []string
	request     object
	responses   object // by status
}

func (op operation) encode(r Route, parameters object) (object, error) {
	names := slices.Concat(r.Query, op.headers, r.Headers)
	for _, name := range []string{"key", "keyspace"} {
		if strings.Contains(r.Path, "{"+name+"}") {
			// OpenAPI cannot express ?key= as an alternative to the path parameter.
			names = slices.Insert(slices.DeleteFunc(names, func(n string) bool { return n == name }), 0, "path-"+name)
		}
	}
	refs := []object{}
	for _, name := range names {
		if slices.Contains(r.Repeatable, name) {
			name = "repeatable-" + name
		}
		if parameters[name] == nil {
			return nil, fmt.Errorf("parameter %s of %s %s is missing in describeParameters", name, r.Method, r.Path)
		}
		refs = append(refs, ref("parameters", name))
	}
	// Errors are not the default response, because oapi-codegen would parse a successful batch as one.
	problem := ref("responses", "Problem")
	encoded := object{
		"operationId": op.id, "summary": op.summary, "parameters": refs,
		"responses": with(with(op.responses, "4XX", problem), "5XX", problem),
	}
	if op.request != nil {
		encoded["requestBody"] = op.request
	}
	if r.Role == "" {
		return with(encoded, "security", []object{}), nil
	}
	description := "Requires the role " + r.Role + "."
	if r.Grants {
		description += " Also accepts a signed token whose grants cover the request."
	}
	return with(encoded, "description", description), nil
}

// body describes a request or response, given the schema of each media type.
func body(description string, byMediaType object) object {
	content := object{}
	for mediaType, s := range byMediaType {
		content[mediaType] = object{"schema": s}
	}
	return object{"description": description, "content": content}
}
