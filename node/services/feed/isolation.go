package feed

// A node that is cut off sees no changes, although its streams look healthy. So it sends their clients elsewhere.
// coverage.go decides whether they may return.

import (
	"errors"
	"time"
)

const (
	// cutOffDelay is how long a node must be in a minority before it ends its streams.
	cutOffDelay = 2 * time.Second
	// maxIsolatedHeartbeats is the number of heartbeats after which any stream ends if the polls of most members fail.
	maxIsolatedHeartbeats = 3
)

var errIsolated = errors.New("this node reaches too few members")

// isInMinority reports whether this node reaches fewer than half of the members, itself included.
func (f *Feed) isInMinority() bool {
	members, reachable := f.opts.Members.View().Members, 0
	for _, m := range members {
		if f.opts.Members.Reachable(m.ID) {
			reachable++
		}
	}
	return 2*reachable < len(members)
}

// checkReach runs every hubCheckInterval, and ends the streams of a node that has been in a minority for cutOffDelay.
// It does that only once, so that clients that find no better node can return: the other members may be down.
func (h *hub) checkReach() {
	if !h.feed.isInMinority() {
		h.inMinority = 0
		return
	}
	h.inMinority += hubCheckInterval
	isFirst := h.inMinority == cutOffDelay
	if isFirst {
		h.mu.Lock()
		defer h.mu.Unlock()
		close(h.mu.cutOff)
		h.mu.cutOff = make(chan struct{})
	}
}

// cutOff returns a channel that is closed when the current streams must end.
func (h *hub) cutOff() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.cutOff
}

// isolated reports whether the polls of most members fail.
func (h *hub) isolated() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	failing := 0
	for _, m := range h.mu.members {
		if m.reconnected != nil {
			failing++
		}
	}
	return failing > len(h.mu.members)/2
}
