package assembly

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
)

// observedTransport wraps the peer transport to inspect every reply. A reply can reveal that this node
// is no longer a member, or that its disk is an old copy whose dots may already be in use. It can also
// reveal that the node is fenced: after garbage collection, the peer accepts only requests with a higher
// generation number.
//
// It implements peer.Transport and peer.Sender. All fields are required.
type observedTransport struct {
	Self string
	// Caller and Sender are the underlying transport.
	Caller peer.Transport
	Sender peer.Sender
	// OnRoundTrip receives the duration of each Call or Send that another node answered.
	OnRoundTrip func(node string, took time.Duration)
	// OnError receives the error of each failed Call or Send.
	OnError func(node string, err error)
	// OnFenced receives the lowest generation that a peer accepts, after it has rejected an older one.
	OnFenced func(generation uint64)
	// IsRemovedOwner reports whether a node has been removed but is still on an active ring.
	IsRemovedOwner func(node string) bool
	Now            func() time.Time
}

// Call implements peer.Transport.
func (t *observedTransport) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	began := t.Now()
	reply, err := t.Caller.Call(ctx, node, m)
	return reply, t.observe(node, began, err)
}

// observe inspects the result of a call and returns the error for the caller.
func (t *observedTransport) observe(node string, began time.Time, err error) error {
	if node != t.Self && peer.Answered(err) {
		t.OnRoundTrip(node, t.Now().Sub(began))
	}
	if err == nil {
		return nil
	}
	t.OnError(node, err)
	if errors.Is(err, peer.ErrUnreachable) && t.IsRemovedOwner(node) {
		// A 503 names the owners that have failed. Starting this one would not help.
		err = fmt.Errorf("%w (it was removed, but counts in quorums until the transfers finish: start, remove or replace any member that is down)", err)
	}
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.NotMember {
		// The peer rejects this node as a non-member. not_ready makes the client try another node.
		err = &problem.Error{Code: problem.NotReady, Detail: e.Detail, Retryable: true}
	}
	if generation, ok := replica.Fenced(err); ok {
		t.OnFenced(generation)
	}
	return err
}

// Send implements peer.Sender.
func (t *observedTransport) Send(node string, m wire.Message, timeout time.Duration, h peer.ReplyHandler) peer.PendingCall {
	return t.Sender.Send(node, m, timeout, &observedCall{t, h, t.Now()})
}

// observedCall inspects the result of a Send before it reaches the handler.
type observedCall struct {
	transport *observedTransport
	handler   peer.ReplyHandler
	began     time.Time
}

// OnReply implements peer.ReplyHandler.
func (c *observedCall) OnReply(node string, m wire.Message, err error) {
	c.handler.OnReply(node, m, c.transport.observe(node, c.began, err))
}
