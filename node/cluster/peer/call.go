package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Call sends a request and waits for its reply, which must have type T.
func Call[T wire.Message](ctx context.Context, t Transport, node string, m wire.Message) (T, error) {
	return As[T](t.Call(ctx, node, m))
}

// As converts the result of a call to the reply type T.
func As[T wire.Message](m wire.Message, err error) (T, error) {
	reply, ok := m.(T)
	if err == nil && !ok {
		err = fmt.Errorf("peer: got a reply of type %T, want %T", m, reply)
	}
	return reply, err
}

// Result is one node's reply to a broadcast, or the error of the call.
type Result[T wire.Message] struct {
	Node  string
	Reply T
	Err   error
}

// Broadcast sends a request to the nodes concurrently and waits until every call has ended. The
// results are in the order of nodes.
func Broadcast[T wire.Message](ctx context.Context, t Transport, nodes []string, m wire.Message) []Result[T] {
	results := make([]Result[T], len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			reply, err := Call[T](ctx, t, node, m)
			results[i] = Result[T]{node, reply, err}
		})
	}
	wg.Wait()
	return results
}

// TransportFunc adapts a function to the Transport interface.
type TransportFunc func(ctx context.Context, node string, m wire.Message) (wire.Message, error)

// Call implements Transport.
func (f TransportFunc) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	return f(ctx, node, m)
}

// Answered reports whether the other node answered a call, even if with an error.
func Answered(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return err == nil || (ok && !e.Local)
}

// Client is the Transport of background work, whose callers have no deadline of their own. It does not
// inform the failure detector: a reply to such a call does not show that the node's disk works, and a
// late one may only have been throttled.
type Client struct {
	Transport Transport
	// Timeout limits each call.
	Timeout time.Duration
	// Reachable, if set, makes calls to the nodes for which it is false fail at once, with ErrUnreachable.
	Reachable func(node string) bool
}

// Call implements Transport.
func (c Client) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	if c.Reachable != nil && !c.Reachable(node) {
		return nil, ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.Transport.Call(ctx, node, m)
}
