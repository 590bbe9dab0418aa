package node

import (
	"context"
	"errors"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/replica"
	"dynamo/node/wire"
)

// hello returns this node's handshake message.
func (n *Node) hello() peer.Hello {
	id := n.store.Identity()
	return peer.Hello{
		Cluster: n.o.Cluster.Name, Partitions: n.o.Cluster.Partitions, Node: n.o.ID,
		Disk: id.Node, Incarnation: id.Incarnation, Boot: id.Boot, Nonce: cluster.AnnounceFormat(n.nonce, n.o.MaxFormat),
	}
}

// observedTransport applies what replies reveal about this node: that it is no longer a member, that
// its generation is fenced, or that its disk is an old copy whose dots may already be in use.
type observedTransport struct {
	Transport
	sender peer.Sender
	n      *Node
}

// Call implements coordinator.Transport.
func (g *observedTransport) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	began := g.n.o.Now()
	reply, err := g.Transport.Call(ctx, node, m)
	if e, answered := errors.AsType[*problem.Error](err); node != g.n.o.ID && (err == nil || answered && !e.Local) {
		g.n.state.Answered(node, g.n.o.Now().Sub(began))
	}
	return reply, g.observe(node, err)
}

// observe inspects the result of a call and returns the error for the caller.
func (g *observedTransport) observe(node string, err error) error {
	if err == nil {
		return nil
	}
	g.n.admission.Observe(node, err)
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.NotMember {
		// The peer rejects this node as a non-member. not_ready makes the client try another node.
		err = &problem.Error{Code: problem.NotReady, Detail: e.Detail, Retryable: true}
	}
	if least, ok := replica.Fenced(err); ok {
		g.n.inflight.Raise(least)
	}
	return err
}

// Send implements peer.Sender.
func (g *observedTransport) Send(node string, m wire.Message, timeout time.Duration, h peer.ReplyHandler) peer.PendingCall {
	return g.sender.Send(node, m, timeout, &observedCall{g, h})
}

// observedCall inspects the result of a Send before it reaches the handler.
type observedCall struct {
	transport *observedTransport
	handler   peer.ReplyHandler
}

// OnReply implements peer.ReplyHandler.
func (c *observedCall) OnReply(node string, m wire.Message, err error) {
	c.handler.OnReply(node, m, c.transport.observe(node, err))
}
