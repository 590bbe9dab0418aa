package admission

import (
	"slices"

	"dynamo/node/config"
)

// A node dials a member at the address in the metadata and, if that fails, at the address in its
// cluster file. However, a data directory that starts at a new address may be a copy, which must
// not contact the original cluster. Such a node marks all addresses in its metadata as distrusted,
// and does not use a member's recorded address until that member has connected or the address has
// changed. An empty node inherits the distrusted addresses along with the metadata.

// Address is where a node can be reached by its peers.
type Address struct{ Peer, Gossip string }

// Address returns the address to dial for a node, or false if there is none.
func (c *Controller) Address(id string) (Address, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	candidates := c.candidates(id)
	if len(candidates) == 0 {
		return Address{}, false
	}
	return candidates[c.mu.dialFailures[id]%len(candidates)], true
}

// candidates returns the addresses that may be dialled for a node. c.mu must be held.
func (c *Controller) candidates(id string) []Address {
	var out []Address
	if m, ok := c.opts.State.View().Member(id); ok && c.mu.local.Distrusted[id] != m.Peer {
		out = append(out, Address{m.Peer, m.Gossip})
	}
	if n, ok := c.opts.File.Node(id); ok {
		out = append(out, Address{n.Peer, n.Gossip})
	}
	return slices.CompactFunc(out, func(a, b Address) bool { return a.Peer == b.Peer })
}

// knownAddresses returns the canonical peer addresses of candidates. c.mu must be held.
func (c *Controller) knownAddresses(id string) []string {
	var out []string
	for _, a := range c.candidates(id) {
		out = append(out, config.CanonicalAddress(a.Peer))
	}
	return out
}

// confirmAddress prefers the address of an admitted peer from now on. c.mu must be held.
func (c *Controller) confirmAddress(id, address string) {
	if config.CanonicalAddress(c.mu.local.Distrusted[id]) == address {
		delete(c.mu.local.Distrusted, id)
	}
	c.mu.dialFailures[id] = max(0, slices.Index(c.knownAddresses(id), address))
}

// distrustIfMoved reports whether this node's peer address differs from its address in the
// metadata. If so, it marks the recorded addresses of all other members as distrusted.
func (c *Controller) distrustIfMoved() bool {
	v := c.opts.State.View()
	if self, ok := v.Member(c.opts.Self); !ok || config.CanonicalAddress(self.Peer) == c.address {
		return false
	}
	for _, m := range v.Members {
		c.mu.local.Distrusted[m.ID] = m.Peer
	}
	delete(c.mu.local.Distrusted, c.opts.Self)
	clear(c.mu.local.LastIP)
	return true
}
