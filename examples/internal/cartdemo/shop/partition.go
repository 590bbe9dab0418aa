package shop

import (
	"context"
	"encoding/json"
	"fmt"

	"dynamo/client"
)

// Partition drops all messages between the nodes of a and b. An empty b reconnects the nodes of a.
func Partition(ctx context.Context, a, b []Node) error {
	for _, side := range []struct{ here, there []Node }{{a, b}, {b, a}} {
		for _, n := range side.here {
			if err := Poll(ctx, func(ctx context.Context) error { return n.cutOff(ctx, side.there) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// cutOff drops all traffic between n and the given nodes until the next call. An empty list restores
// the network.
func (n Node) cutOff(ctx context.Context, from []Node) error {
	ids := make([]string, 0, len(from))
	for _, f := range from {
		ids = append(ids, f.Name)
	}
	body, err := json.Marshal(map[string][]string{"nodes": ids})
	if err != nil {
		return err
	}
	_, err = n.Client.Do(ctx, client.Request{
		Method: "PUT", Path: client.Path("debug", "cut"), Body: body,
		Header: map[string][]string{"Content-Type": {"application/json"}},
	})
	if err != nil {
		return fmt.Errorf("cut %s off: %w", n.Name, err)
	}
	return nil
}
