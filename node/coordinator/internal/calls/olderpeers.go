package calls

import (
	"time"

	"dynamo/node/peer"
)

// olderReleaseTime is how long a node gets the messages of release 0.6 after it has rejected a newer one. It may
// have been upgraded by then.
const olderReleaseTime = time.Minute

// ObserveRefusal takes a node's error for a message that release 0.7 has added.
func (ps *Peers) ObserveRefusal(node string, err error) {
	if peer.Unsupported(err) {
		ps.StatsOf(node).olderUntil.Store(Now().Add(olderReleaseTime).UnixNano())
	}
}

// RunsOlderRelease reports whether a node has recently rejected such a message as unknown.
func (ps *Peers) RunsOlderRelease(node string) bool {
	return Now().UnixNano() < ps.StatsOf(node).olderUntil.Load()
}
