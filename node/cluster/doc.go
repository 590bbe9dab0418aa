// Package cluster replicates the cluster metadata and tracks which members are reachable.
//
// Membership and reachability are separate (Dynamo paper, section 4.8). Membership is persistent
// and only administrators change it. Reachability is each node's own in-memory estimate. An
// unreachable node remains a member and keeps its partitions.
//
// The metadata (members, rings, keyspaces, resolver bindings and disk identities) is a map of
// versioned records. Joining two maps keeps the greater record for each key, so nodes converge
// regardless of the order or number of exchanges. [State] owns the local copy and persists every
// change before publishing it. Readers use an immutable [View] and never block.
//
// Reachability combines [Gossip], which detects a failure within seconds, with the outcomes of
// requests ([State.Observe]), which detect it within milliseconds.
//
// Start with state.go. body.go lists the record kinds, and membership.go describes how members are
// added and removed.
//
// This directory is the layer for what a node knows of the others, and how it reaches them: the transport
// (peer), gossip, certificates, admission, and the members' clocks and reports. Code belongs here if it
// concerns members or keyspaces, but no single key. The packages of this layer are not a public API, and can
// change in any release.
package cluster
