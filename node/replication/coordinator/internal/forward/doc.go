// Package forward has exactly one other node execute a message with writes.
//
// A write is forwarded if another node should coordinate it; see route.go of the coordinator. That node may be slow or
// paused, so the forwarding node asks the next one after a hedge delay, without cancelling the first. A claim
// (claims.go) keeps both from storing the write.
//
// Invariants:
//
//   - Once a node holds the claim, only its reply decides the result. If that reply is lost, the result is
//     unknown, and no other node is tried.
//   - A node that refuses the write has stored nothing, so its claim is released for the next node. So is that
//     of a primary that reaches no quorum, because the others may reach each other.
//   - A Error means that no node has stored the write, and none of those asked still can.
//
// Example: n4 forwards a PUT to n1, which is paused. After the hedge delay n4 also sends it to n2, which
// claims and stores it, and n4 answers the client. When n1 resumes, its claim is denied and it drops the PUT.
package forward

import (
	"time"

	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/hosts"
)

// A Forwarder forwards the writes of one node, and claims those that it gets. It is safe for concurrent use.
type Forwarder struct {
	Claims Claims
	Dedup  Dedup

	hosts *hosts.Chooser
	peers *calls.Peers
	work  *calls.WorkGroup
}

// New returns a Forwarder for a node that starts now. Its calls run in work.
func New(chooser *hosts.Chooser, peers *calls.Peers, work *calls.WorkGroup, now time.Time) *Forwarder {
	fw := &Forwarder{hosts: chooser, peers: peers, work: work}
	fw.Claims.init(now)
	fw.Dedup.init()
	return fw
}
