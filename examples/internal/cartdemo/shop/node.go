// Package shop reads and writes carts through chosen nodes, for the demo and the replay.
package shop

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dynamo/client"
)

// CallTimeout bounds one request, in case a node hangs.
const CallTimeout = 10 * time.Second

// PollInterval is the delay between the attempts of poll.
const PollInterval = 50 * time.Millisecond

// Node is a client for a single node.
type Node struct {
	Name   string
	Client *client.Client
}

// Connect creates a separate client for each node, because the example must control which node
// serves each request. For the same reason, the clients' own retries are disabled.
func Connect(ids, endpoints []string, token string) ([]Node, error) {
	nodes := make([]Node, len(endpoints))
	for i, e := range endpoints {
		c, err := client.New(client.Options{Endpoints: []string{e}, Token: token, RetryTimeout: -1})
		if err != nil {
			return nil, err
		}
		nodes[i] = Node{Name: ids[i], Client: c}
	}
	return nodes, nil
}

// Read returns a cart, which is empty if the key is missing. Unmerged siblings are an error.
func (n Node) Read(ctx context.Context, keyspace, key string, o client.CallOptions) (client.Value, Cart, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	v, err := n.Client.Get(ctx, keyspace, key, o)
	switch {
	case err != nil:
		return v, nil, fmt.Errorf("read via %s: %w", n.Name, err)
	case !v.Found:
		return v, Cart{}, nil
	case len(v.Siblings) > 0:
		return v, nil, &UnmergedError{n.Name, key, len(v.Siblings), v.ResolverError}
	}
	c, err := ParseCart(v.Bytes)
	if err != nil {
		return v, nil, fmt.Errorf("read via %s: %w", n.Name, err)
	}
	return v, c, nil
}

// Write stores a cart that supersedes the versions in o.Context.
func (n Node) Write(ctx context.Context, keyspace, key string, value []byte, o client.CallOptions) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	o.ContentType = "application/json"
	if _, err := n.Client.Put(ctx, keyspace, key, value, o); err != nil {
		return fmt.Errorf("write via %s: %w", n.Name, err)
	}
	return nil
}

// Apply runs an operation on a cart.
func (n Node) Apply(ctx context.Context, keyspace, key string, operation []byte, o client.CallOptions) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if _, err := n.Client.Apply(ctx, keyspace, key, operation, o); err != nil {
		return fmt.Errorf("operation via %s: %w", n.Name, err)
	}
	return nil
}

// Names joins the node names for display.
func Names(nodes []Node) string {
	var out []string
	for _, n := range nodes {
		out = append(out, n.Name)
	}
	return strings.Join(out, " ")
}
