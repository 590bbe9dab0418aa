package calls

import (
	"time"

	"dynamo/node/peer"
	"dynamo/node/wire"
)

// olderReleaseTime is how long a node gets the older form of a message after it has rejected the newer one. It may
// have been upgraded by then.
const olderReleaseTime = time.Minute

// ObserveRefusal takes a node's error for a message that an earlier release does not know, or not in this form. Each
// kind is remembered by itself, because a release that lacks the latest messages still has the others.
func (ps *Peers) ObserveRefusal(node string, kind wire.Kind, err error) {
	if peer.Unsupported(err) {
		ps.StatsOf(node).lacksUntil[kind].Store(Now().Add(olderReleaseTime).UnixNano())
	}
}

// Lacks reports whether a node has recently rejected a message of this kind as unknown.
func (ps *Peers) Lacks(node string, kind wire.Kind) bool {
	return Now().UnixNano() < ps.StatsOf(node).lacksUntil[kind].Load()
}
