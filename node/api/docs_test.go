package api

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// docs/reference/api.md and docs/reference/admin-api.md together must list exactly the routes that exist.
func TestRoutesInDocs(t *testing.T) {
	var pages []byte
	for _, name := range []string{"api.md", "admin-api.md"} {
		page, err := os.ReadFile("../../docs/reference/" + name)
		assert.OK(t, err)
		pages = append(pages, page...)
	}
	text := strings.NewReplacer("{ks}", "{keyspace}", "…/resolver", "/v1/keyspaces/{keyspace}/resolver").Replace(string(pages))
	documented := make(map[string]bool)
	for _, m := range regexp.MustCompile("(?m)(?:`|^### )(GET|PUT|POST|PATCH|DELETE) (/[^`?\\s]*)").FindAllStringSubmatch(text, -1) {
		documented[m[1]+" "+m[2]] = true
	}
	s := &Server{opts: Options{Faults: newFakeAdmin()}}
	for _, r := range s.table() {
		for _, e := range r.endpoints {
			route := e.method + " " + r.pattern
			if !documented[route] {
				t.Errorf("docs/reference/api.md and docs/reference/admin-api.md lack %s", route)
			}
			delete(documented, route)
		}
	}
	for route := range documented {
		t.Errorf("docs/reference/api.md or docs/reference/admin-api.md lists the unknown route %s", route)
	}
}
