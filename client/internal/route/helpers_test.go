package route_test

// The tests of this package drive a whole client, and look at the hosts that get its requests.

import (
	"context"
	"net/http/httptest"
	"time"

	"dynamo/client"
)

const (
	headerCoordinator = "X-Dynamo-Coordinator"
	headerSlow        = "X-Dynamo-Slow"
	// defaultHedgeDelay is the silence after which the client turns to the next endpoint.
	defaultHedgeDelay = 3 * time.Second
)

func errorOf[T any](_ T, err error) error { return err }

// newNodeRecorder returns a recorder whose response comes from a node.
func newNodeRecorder() *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	w.Header().Set(client.HeaderNode, "n1")
	return w
}

// callByName makes a "get", an "apply", a "create" or a "put".
func callByName(ctx context.Context, c *client.Client, name string) error {
	switch name {
	case "get":
		return errorOf(c.Get(ctx, "ks", "k", client.CallOptions{}))
	case "apply":
		return errorOf(c.Apply(ctx, "ks", "k", nil, client.CallOptions{}))
	}
	return errorOf(c.Put(ctx, "ks", "k", nil, client.CallOptions{IfNoneMatch: name == "create"}))
}
