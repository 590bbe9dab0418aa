package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// The document must describe every route, and avoid what generators and validators misread.
// tests/openapi compares it with real requests and responses.
func TestOpenAPISuitsGenerators(t *testing.T) {
	s := &Server{opts: Options{Faults: newFakeAdmin()}}
	encoded, err := describeRoutes(s.table())
	if err != nil {
		t.Fatalf("node/api/internal/openapi: %v", err)
	}
	var document any
	assert.OK(t, json.Unmarshal(encoded, &document))
	walkObjects("", document, func(path string, o map[string]any) {
		has := func(names ...string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return o[name] != nil })
		}
		responses, _ := o["responses"].(map[string]any)
		switch {
		case has("$ref") && len(o) > 1:
			t.Errorf("%s: fields beside $ref are ignored", path)
		case o["nullable"] == true && (!has("type") || has("allOf", "anyOf", "oneOf", "enum")):
			t.Errorf("%s: nullable only relaxes the type beside it, so null stays invalid", path)
		case o["type"] == "object" && !has("properties", "additionalProperties"):
			t.Errorf("%s: an object without fields has no usable type in TypeScript", path)
		case !has("operationId"):
		case responses["default"] != nil || responses["4XX"] == nil || responses["5XX"] == nil:
			t.Errorf("%s: errors must be 4XX and 5XX; oapi-codegen would parse a success as the default response", path)
		case responses["300"] != nil && !strings.Contains(fmt.Sprint(o["parameters"]), paramSiblingFormat):
			t.Errorf("%s: without %s, a generated client cannot get siblings as JSON", path, paramSiblingFormat)
		}
	})
}

// walkObjects visits every object in a JSON value.
func walkObjects(path string, v any, visit func(path string, o map[string]any)) {
	switch v := v.(type) {
	case map[string]any:
		visit(path, v)
		for name, field := range v {
			walkObjects(path+"/"+name, field, visit)
		}
	case []any:
		for i, item := range v {
			walkObjects(fmt.Sprint(path, "/", i), item, visit)
		}
	}
}

// The manual leaves the fields of the documents to the OpenAPI description.
func TestOpenAPIDescribesEachField(t *testing.T) {
	s := &Server{opts: Options{Faults: newFakeAdmin()}}
	encoded, err := describeRoutes(s.table())
	assert.OK(t, err)
	var document map[string]any
	assert.OK(t, json.Unmarshal(encoded, &document))
	schemas := document["components"].(map[string]any)["schemas"].(map[string]any)
	walkObjects("", document, func(path string, o map[string]any) {
		properties, _ := o["properties"].(map[string]any)
		for name, p := range properties {
			property := p.(map[string]any)
			if target, ok := property["$ref"].(string); ok {
				property = schemas[strings.TrimPrefix(target, "#/components/schemas/")].(map[string]any)
			}
			if property["description"] == nil {
				t.Errorf(`%s: %s has no description: give it a comment, and run "make reference"`, path, name)
			}
		}
	})
}
