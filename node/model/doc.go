// Package model is the layer of a node's values and rules: versions and their join (causal), the ring, hash
// trees, quorums and votes, a write and its result (kv), and the bytes on disks (record) and between nodes (wire). Code belongs here if it
// only computes: it does no I/O, and starts no goroutine.
//
// Three packages of this layer are in node itself, because users' programs import them: schema has the JSON
// documents of the HTTP API, and problem the error codes. Package config defines the cluster file and the keyspace
// options. It is the only one that reads files.
//
// The packages below this directory are not a public API, and can change in any release.
package model
