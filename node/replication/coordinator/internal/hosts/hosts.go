// Package hosts decides which of a key's primaries runs its queue.
package hosts

import "slices"

// A Chooser chooses for one node.
type Chooser struct {
	Self    string
	Members interface{ Reachable(id string) bool }
	// Handover, if set, names the slow member that has handed over its queues.
	Handover interface{ Aside() string }
}

// Before returns the reachable nodes that come before this one among nodes, and so should run
// the key's queue in its place. If this node is aside, the coordinator turns to those after it.
func (h *Chooser) Before(nodes []string) (hosts []string) {
	if !h.IsAside() {
		nodes = WithLast(nodes, h.Aside())
	}
	for _, node := range nodes {
		if node == h.Self {
			break
		}
		if h.Members.Reachable(node) {
			hosts = append(hosts, node)
		}
	}
	return hosts
}

// First returns the one of nodes that should run the key's queue, or else this node.
func (h *Chooser) First(nodes []string) string {
	if hosts := h.Before(WithLast(nodes, h.Aside())); len(hosts) > 0 {
		return hosts[0]
	}
	return h.Self
}

// Aside returns the member that has handed over its queues, or "".
func (h *Chooser) Aside() string {
	if h.Handover == nil {
		return ""
	}
	return h.Handover.Aside()
}

// IsAside reports whether this node has handed over its queues.
func (h *Chooser) IsAside() bool { return h.Aside() == h.Self }

// WithLast returns nodes with one of them moved to the end. It does not change nodes.
func WithLast(nodes []string, last string) []string {
	i := slices.Index(nodes, last)
	if i < 0 {
		return nodes
	}
	return slices.Concat(nodes[:i], nodes[i+1:], nodes[i:i+1])
}
