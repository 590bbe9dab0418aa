package node

import (
	"context"

	"dynamo/node/internal/feed"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

func (n *Node) openFeed() error {
	n.feed = feed.New(feed.Options{
		Reader:    n.coordinator,
		Members:   n.state,
		Transport: n.transport,
		Activate:  n.format.Activate,
		Limits:    n.o.Cluster.Limits,
		Now:       n.clock.Now,
		Logger:    n.log,
	})
	n.onClose(func(context.Context) error { n.feed.Close(); return nil })
	return nil
}

// Feed returns the value for api.Options.Feed, for programs that run their own HTTP server for a node.
func (n *Node) Feed() *feed.Feed { return n.feed }

func (n *Node) handlePoll(ctx context.Context, m *wire.Poll) (reply wire.Message, err error) {
	log, err := n.store.ChangeLog()
	if err == nil {
		reply, err = feed.Serve(ctx, log, n.store.Identity().Node, m)
	}
	if err != nil {
		// The store logs and repairs its own faults, and the caller polls again.
		return nil, &problem.Error{Code: problem.NotReady, Detail: "failed to read changes: " + err.Error(), Retryable: true}
	}
	return reply, nil
}
