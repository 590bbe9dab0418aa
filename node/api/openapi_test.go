package api

import "testing"

// tests/openapi compares the document with real requests and responses.
func TestRoutesInOpenAPI(t *testing.T) {
	s := &Server{opts: Options{Faults: newFakeAdmin()}}
	if _, err := describeRoutes(s.table()); err != nil {
		t.Errorf("node/api/internal/openapi: %v", err)
	}
}
