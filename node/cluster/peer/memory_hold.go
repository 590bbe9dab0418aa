package peer

import "time"

// ClearLinks removes all faults set by SetLink.
func (n *Network) ClearLinks() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.mu.links)
}

// Kill disconnects a node immediately, like a power failure. It does not wait for running handlers,
// and their messages are dropped.
func (n *Network) Kill(node string) {
	n.mu.Lock()
	e := n.mu.endpoints[node]
	n.mu.Unlock()
	if e != nil {
		e.disconnect()
	}
}

// Hold delays all messages to and from a node until Release. They may then be reordered.
func (n *Network) Hold(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.held[node] == nil {
		n.mu.held[node] = make(chan struct{})
	}
}

// Release undoes Hold.
func (n *Network) Release(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if held := n.mu.held[node]; held != nil {
		close(held)
		delete(n.mu.held, node)
	}
}

// holdChan returns a channel to wait on if either node is held, and nil otherwise.
func (n *Network) holdChan(from, to string) chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if held := n.mu.held[from]; held != nil {
		return held
	}
	return n.mu.held[to]
}

// awaitDelivery sleeps until the delivery time s, and then for as long as Hold applies to either
// node. After Release it adds a small delay, so that held messages do not all arrive at once. It
// returns false if e is closed.
func (e *Endpoint) awaitDelivery(s slot, to string) bool {
	if !e.sleep(s.after) {
		return false
	}
	for held := e.n.holdChan(e.id, to); held != nil; held = e.n.holdChan(e.id, to) {
		select {
		case <-held:
		case <-e.dispatcher.ctx.Done():
			return false
		}
		if !e.sleep(time.Duration(s.at%int64(time.Millisecond)) + 1) {
			return false
		}
	}
	return true
}
