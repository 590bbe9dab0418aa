package feed

// A node that is cut off sees no changes, although its streams look healthy. So it sends their clients elsewhere.

import (
	"errors"
	"fmt"
	"time"

	"dynamo/node/problem"
)

const (
	// cutOffDelay is how long a node must be in a minority before it ends its streams.
	cutOffDelay = 2 * time.Second
	// maxIsolatedHeartbeats is the number of heartbeats after which any stream ends if the polls of most members fail.
	maxIsolatedHeartbeats = 3
)

var errIsolated = errors.New("this node cannot reach most members")

// reach counts the members that this node reaches, itself included.
type reach struct{ reachable, members, readQuorum int }

func (f *Feed) reachFor(keyspace string) reach {
	v := f.opts.Members.View()
	ks, _ := v.Keyspace(keyspace) // Stream.Run reports a keyspace that was dropped
	r := reach{members: len(v.Members), readQuorum: ks.R}
	for _, m := range v.Members {
		if f.opts.Members.Reachable(m.ID) {
			r.reachable++
		}
	}
	return r
}

func (r reach) isMinority() bool { return 2*r.reachable < r.members }

// servesWatches is also true for a minority that has a read quorum, because the other members may be down.
func (r reach) servesWatches() bool { return !r.isMinority() || r.reachable >= r.readQuorum }

// checkResume refuses to resume a watch on an isolated node. Behind a load balancer, a client whose stream has
// ended with errIsolated can reach the same node again.
func (f *Feed) checkResume(keyspace string) error {
	r := f.reachFor(keyspace)
	if r.servesWatches() {
		return nil
	}
	detail := fmt.Sprintf("this node reaches %d of %d members, itself included; resume the watch on another node", r.reachable, r.members)
	return &problem.Error{Code: problem.QuorumUnmet, Detail: detail, Retryable: true}
}

// checkReach runs every hubCheckInterval, and ends the streams of a node that has been in a minority for cutOffDelay.
// If the node still serves watches, it does that only once, so that clients that find no better one can return.
func (h *hub) checkReach() {
	r := h.feed.reachFor(h.config.name)
	if !r.isMinority() {
		h.inMinority = 0
		return
	}
	h.inMinority += hubCheckInterval
	isFirst := h.inMinority == cutOffDelay
	isDueAgain := h.inMinority%cutOffDelay == 0 && !r.servesWatches()
	if isFirst || isDueAgain {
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
