// Package kv defines a client's write and its result. Headers, lines of a batch and change documents fill a
// [Write], the coordinator completes it, and the messages between nodes carry it. A [Result] takes the way back.
package kv

// Quorum is a client's R or W: a number of replicas, or one of the words below. The zero value takes
// the keyspace's default.
type Quorum int

// Named quorums. Numbers of replicas are positive.
const (
	QuorumDefault  Quorum = 0
	QuorumMajority Quorum = -1
	QuorumAll      Quorum = -2
	// QuorumLocal is a quorum of the primaries in the zone of the node that receives the request.
	QuorumLocal Quorum = -3
)

// Options apply to every request, also to a read.
type Options struct {
	// R and W override the keyspace's for this request.
	R, W Quorum
	// PrimariesOnly is sloppy=false: fallbacks do not count.
	PrimariesOnly bool
	// RequestID goes into the log lines of every node that takes part.
	RequestID string
}
