package route_test

import (
	"net/http"
	"strconv"
	"testing"

	"dynamo/client"
	"dynamo/client/internal/route"
	"dynamo/internal/assert"
	"dynamo/internal/keyhash"
)

// forwardingNodes answers as nodes that forward all writes to coordinator.
type forwardingNodes struct {
	coordinator string
	forwarded   int
}

func (f *forwardingNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	header := http.Header{client.HeaderNode: {r.URL.Host}}
	if r.URL.Host != f.coordinator {
		f.forwarded++
		header.Set(headerCoordinator, f.coordinator)
	}
	return &http.Response{StatusCode: http.StatusNoContent, Header: header, Body: http.NoBody}, nil
}

func TestOperationsFollowTheirCoordinator(t *testing.T) {
	for key := range 10 {
		var nodes forwardingNodes
		c, err := client.New(client.Options{Endpoints: []string{"http://n1", "http://n2", "http://n3"}, HTTP: &http.Client{Transport: &nodes}})
		assert.OK(t, err)
		for _, coordinator := range []string{"n2", "n3", "n1"} {
			nodes = forwardingNodes{coordinator: coordinator}
			for range 10 {
				_, err := c.Apply(t.Context(), "ks", strconv.Itoa(key), []byte("{}"), client.CallOptions{})
				assert.OK(t, err)
			}
			if nodes.forwarded > 2 {
				t.Errorf("%d operations of key %d were forwarded to %s", nodes.forwarded, key, coordinator)
			}
		}
	}
}

func TestOperationsFollowTheCoordinatorOfTheirPartition(t *testing.T) {
	const keys, endpoints = 2000, 3
	var nodes forwardingNodes
	c, err := client.New(client.Options{Endpoints: []string{"http://n0", "http://n1", "http://n2"}, HTTP: &http.Client{Transport: &nodes}})
	assert.OK(t, err)
	for i := range keys {
		key := strconv.Itoa(i)
		partition := keyhash.Partition(keyhash.Hash("ks", []byte(key)), route.AssumedPartitions)
		nodes.coordinator = "n" + strconv.Itoa(partition%endpoints)
		_, err := c.Apply(t.Context(), "ks", key, []byte("{}"), client.CallOptions{})
		assert.OK(t, err)
	}
	// The client must also learn which node each endpoint is.
	if nodes.forwarded > route.AssumedPartitions+endpoints {
		t.Errorf("the first operations of %d of %d keys were forwarded", nodes.forwarded, keys)
	}
}
