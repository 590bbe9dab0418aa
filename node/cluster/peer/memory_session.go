package peer

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// session is a connection of a memory network. It lasts while both ends admit each other.
type session struct{ dialler, acceptor context.Context }

func hostOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	return host
}

func (n *Network) connected(from, to *Endpoint) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, ok := n.mu.sessions[[2]*Endpoint{from, to}]
	return ok && to.dispatcher.ctx.Err() == nil && s.dialler.Err() == nil && s.acceptor.Err() == nil
}

// route returns the host for a message to node. As with TCP, the address matters only for a new
// connection.
func (e *Endpoint) route(node string) string {
	e.mu.Lock()
	to := e.mu.dialled[node]
	e.mu.Unlock()
	if e.n.connected(e, to) {
		return to.id
	}
	address, _ := e.address(node)
	return hostOf(address)
}

// connect runs the handshake and the admission, unless there is a session.
func (n *Network) connect(from, to *Endpoint, wanted string) error {
	if to.node != wanted {
		return &Refused{Node: wanted, Reason: unexpectedNode(wanted, to.node).local, ByPeer: true}
	}
	if n.connected(from, to) {
		return nil
	}
	if r := n.handshake(from, to); r != nil {
		return r
	}
	s := session{context.Background(), context.Background()}
	if from.greet != nil && to.greet != nil {
		dialler, acceptor := from.hello(), to.hello()
		theirs := to.greet(acceptor, dialler, false)
		if from.dispatcher.ctx.Err() != nil || to.dispatcher.ctx.Err() != nil {
			return &UnreachableError{Node: wanted, Cause: errHungUp}
		}
		ours := from.greet(dialler, acceptor, true)
		var here, there error
		s.dialler, here = ours.Admit(theirs.Credentials)
		if !from.awaitStep(to, func() { s.acceptor, there = theirs.Admit(ours.Credentials) }) {
			return &UnreachableError{Node: wanted, Cause: errHungUp}
		}
		if err := cmp.Or(here, there); errors.Is(err, ErrStarting) {
			return &UnreachableError{Node: wanted, Cause: err}
		} else if err != nil {
			return &Refused{Node: wanted, Reason: err.Error()}
		}
	}
	n.mu.Lock()
	// Skip closed endpoints: disconnect has already run and would never delete the session.
	if n.mu.endpoints[to.id] == to && from.dispatcher.ctx.Err() == nil {
		n.mu.sessions[[2]*Endpoint{from, to}] = s
	}
	n.mu.Unlock()
	from.mu.Lock()
	defer from.mu.Unlock()
	from.mu.dialled[wanted] = to
	return nil
}

// awaitStep runs a step of the admission as work of the acceptor, and reports whether it has ended. The step can block
// on the acceptor's disk. As with TCP, that must not keep the dialler e from closing.
func (e *Endpoint) awaitStep(acceptor *Endpoint, step func()) bool {
	done := make(chan struct{})
	isStarted := acceptor.group.Go(func() {
		defer close(done)
		step()
	})
	if !isStarted {
		return false
	}
	select {
	case <-done:
		return true
	case <-e.dispatcher.ctx.Done():
		return false
	}
}
