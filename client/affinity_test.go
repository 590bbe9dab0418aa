package client

import (
	"net/http"
	"strconv"
	"testing"

	"dynamo/internal/assert"
)

// forwardingNodes answers as nodes that forward all writes to coordinator.
type forwardingNodes struct {
	coordinator string
	forwarded   int
}

func (f *forwardingNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	header := http.Header{HeaderNode: {r.URL.Host}}
	if r.URL.Host != f.coordinator {
		f.forwarded++
		header.Set(headerCoordinator, f.coordinator)
	}
	return &http.Response{StatusCode: http.StatusNoContent, Header: header, Body: http.NoBody}, nil
}

func TestOperationsFollowTheirCoordinator(t *testing.T) {
	for key := range 10 {
		var nodes forwardingNodes
		c, err := New(Options{Endpoints: []string{"http://n1", "http://n2", "http://n3"}, HTTP: &http.Client{Transport: &nodes}})
		assert.OK(t, err)
		for _, coordinator := range []string{"n2", "n3", "n1"} {
			nodes = forwardingNodes{coordinator: coordinator}
			for range 10 {
				_, err := c.Apply(t.Context(), "ks", strconv.Itoa(key), []byte("{}"), CallOptions{})
				assert.OK(t, err)
			}
			if nodes.forwarded > 2 {
				t.Errorf("%d operations of key %d were forwarded to %s", nodes.forwarded, key, coordinator)
			}
		}
	}
}
