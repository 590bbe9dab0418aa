// Package storage is the layer that keeps a node's data on its disk. Package store has replicas, hints, votes
// and their indexes, disk the identity of the data directory, and changelog the order in which keys have
// changed. Code belongs here if it concerns one disk, and calls no other node.
//
// The packages of this layer are not a public API, and can change in any release.
package storage
