package node

import (
	"context"
	"errors"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/coordinator"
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

// guarded stops the node when a peer says that this disk is an old copy: whatever it mints could name
// another write already.
type guarded struct {
	Transport
	n *Node
}

// Call implements coordinator.Transport.
func (g guarded) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	began := g.n.o.Now()
	reply, err := g.Transport.Call(ctx, node, m)
	if e, answered := errors.AsType[*problem.Error](err); node != g.n.o.ID && (err == nil || answered && !e.Local) {
		g.n.state.Answered(node, g.n.o.Now().Sub(began))
	}
	return reply, g.heard(node, m.Kind(), err)
}

// heard takes in how a call to another node ended, and returns the error for whoever made it.
func (g guarded) heard(node string, asked wire.Kind, err error) error {
	g.n.standing.Heard(node, asked, err)
	if r, ok := errors.AsType[*peer.Refused](err); ok {
		g.n.refused(r)
	}
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.NotMember {
		// It concerns this node; whoever asked it for something is to ask another.
		err = &problem.Error{Code: problem.NotReady, Detail: e.Detail, Retryable: true}
	}
	if least, ok := replica.Fenced(err); ok {
		g.n.flights.Raise(least)
	}
	return err
}

// started is a call that was started, whose answer passes by here as that of any other call.
type started struct {
	guarded
	asked  wire.Kind
	caller peer.Awaiter
}

// Answered implements peer.Awaiter.
func (s *started) Answered(node string, m wire.Message, err error) {
	s.caller.Answered(node, m, s.heard(node, s.asked, err))
}

// Start implements coordinator.Starter, if the transport can.
func (g guarded) Start(node string, m wire.Message, timeout time.Duration, a peer.Awaiter) (peer.Ticket, bool) {
	if s, ok := g.Transport.(coordinator.Starter); ok {
		return s.Start(node, m, timeout, &started{g, m.Kind(), a})
	}
	// Another transport, as in a simulation: the same with a goroutine. It sends what m is now.
	if r, ok := m.(*wire.Read); ok {
		read := *r
		m = &read
	}
	g.n.wg.Go(func() {
		ctx, cancel := context.WithTimeout(g.n.ctx, timeout)
		defer cancel()
		reply, err := g.Call(ctx, node, m)
		a.Answered(node, reply, err)
	})
	return peer.Ticket{}, true
}

// stale reports whether a peer refused this node for its identity.
func stale(err error) bool {
	r, ok := errors.AsType[*peer.Refused](err)
	return ok && r.Stale
}
