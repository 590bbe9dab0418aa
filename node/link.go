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

// hello is how this node introduces itself.
func (n *Node) hello() peer.Hello {
	id := n.store.Identity()
	return peer.Hello{
		Cluster: n.o.Cluster.Name, Partitions: n.o.Cluster.Partitions, Node: n.o.ID,
		Disk: id.Node, Incarnation: id.Incarnation, Boot: id.Boot, Nonce: cluster.AnnounceFormat(n.nonce, n.o.MaxFormat),
	}
}

// admit decides whether a node that proved the secret may speak as the member it says it is.
func (n *Node) admit(h peer.Hello) error {
	if err := n.format.AdmitHandshake(h.Node, cluster.AnnouncedFormat(h.Nonce)); err != nil {
		return outsider{err}
	}
	err := n.state.Admit(cluster.Identity{
		Node: h.Node, Disk: h.Disk, Incarnation: h.Incarnation, Boot: h.Boot, Nonce: h.Nonce,
	})
	switch {
	case errors.Is(err, cluster.ErrStaleIdentity):
		return staleIdentity{err}
	case errors.Is(err, cluster.ErrNotMember) && n.state.Fresh():
		// The file of a node with an empty disk may be older than the members: they are the ones to tell it. Until it has
		// heard, nobody gets more than that from it.
		return nil
	case errors.Is(err, cluster.ErrNotMember):
		return outsider{err}
	}
	return err
}

// staleIdentity tells the other side that its identity is an old copy.
type staleIdentity struct{ error }

// Stale implements what package peer looks for.
func (staleIdentity) Stale() bool { return true }

// outsider tells the other side that it is no member.
type outsider struct{ error }

// Outsider implements what package peer looks for.
func (outsider) Outsider() bool { return true }

// refused handles what other nodes have against this one. Before it is ready it can take a new identity.
func (n *Node) refused(r *peer.Refused) {
	switch {
	case !r.Stale:
	case n.isReady():
		n.die(r)
	default:
		n.spent.Store(true)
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
	return reply, g.observe(node, m.Kind(), err)
}

// observe inspects the result of a call and returns the error for the caller.
func (g *observedTransport) observe(node string, asked wire.Kind, err error) error {
	g.n.standing.Heard(node, asked, err)
	if r, ok := errors.AsType[*peer.Refused](err); ok {
		g.n.refused(r)
	}
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.NotMember {
		// The peer rejects this node as a non-member. not_ready makes the client try another node.
		err = &problem.Error{Code: problem.NotReady, Detail: e.Detail, Retryable: true}
	}
	if least, ok := replica.Fenced(err); ok {
		g.n.flights.Raise(least)
	}
	return err
}

// Send implements peer.Sender.
func (g *observedTransport) Send(node string, m wire.Message, timeout time.Duration, h peer.ReplyHandler) peer.PendingCall {
	return g.sender.Send(node, m, timeout, &observedCall{g, m.Kind(), h})
}

// observedCall inspects the result of a Send before it reaches the handler.
type observedCall struct {
	transport *observedTransport
	request   wire.Kind
	handler   peer.ReplyHandler
}

// OnReply implements peer.ReplyHandler.
func (c *observedCall) OnReply(node string, m wire.Message, err error) {
	c.handler.OnReply(node, m, c.transport.observe(node, c.request, err))
}

// stale reports whether a peer refused this node for its identity.
func stale(err error) bool {
	r, ok := errors.AsType[*peer.Refused](err)
	return ok && r.Stale
}
