package sim

import (
	"context"
	"slices"

	"dynamo/node"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// NewKinds returns the requests that the previous release does not know.
func NewKinds() []wire.Kind { return []wire.Kind{wire.KindSuccessors, wire.KindPropose} }

// mixedHandler is the handler of a node in a cluster with Options.OlderNodes. An older node still sends the new
// messages, so its peers reject them too. It then falls back to those of its release.
type mixedHandler struct {
	*node.Node
	id    string
	older []string
}

// withOlderNodes returns the handler through which a node gets its requests.
func (c *Cluster) withOlderNodes(id string, h peer.Handler) peer.Handler {
	if len(c.opts.OlderNodes) == 0 {
		return h
	}
	return mixedHandler{h.(*node.Node), id, c.opts.OlderNodes}
}

// Handle implements peer.Handler.
func (h mixedHandler) Handle(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
	involvesOlder := slices.Contains(h.older, h.id) || slices.Contains(h.older, from)
	if involvesOlder && slices.Contains(NewKinds(), m.Kind()) {
		return nil, &problem.Error{Code: problem.BadRequest, Detail: "sim: unknown message"}
	}
	return h.Node.Handle(ctx, from, m)
}
