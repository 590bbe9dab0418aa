package api

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// docs/api.md must list exactly the routes that exist.
func TestRoutesInDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("{ks}", "{keyspace}", "…/resolver", "/v1/keyspaces/{keyspace}/resolver").Replace(string(page))
	documented := make(map[string]bool)
	for _, m := range regexp.MustCompile("(?m)(?:`|^### )(GET|PUT|POST|PATCH|DELETE) (/[^`?\\s]*)((?:`, `[a-z]+`)*)").FindAllStringSubmatch(text, -1) {
		documented[m[1]+" "+m[2]] = true
		for _, last := range regexp.MustCompile("[a-z]+").FindAllString(m[3], -1) { // `POST /v1/cluster/join`, `leave`
			documented[m[1]+" "+m[2][:strings.LastIndex(m[2], "/")+1]+last] = true
		}
	}
	s := &Server{opts: Options{Faults: newFakeAdmin()}}
	for _, r := range s.table() {
		for _, e := range r.endpoints {
			route := e.method + " " + r.pattern
			if !documented[route] {
				t.Errorf("docs/api.md lacks %s", route)
			}
			delete(documented, route)
		}
	}
	delete(documented, "GET /") // the web console
	for route := range documented {
		t.Errorf("docs/api.md lists the unknown route %s", route)
	}
}
