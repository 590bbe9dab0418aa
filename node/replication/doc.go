// Package replication is the layer that keeps each key on its replicas.
//
//   - coordinator runs a client's request for a key, and waits for the quorum.
//   - replica is the other side: it gives a write its dot, and joins objects into the store.
//   - repair has the background work that makes replicas converge: hints, anti-entropy and garbage collection.
//   - membership moves partitions when members are added or removed.
//   - horizon, memory and quota track the limits that these must respect.
//
// Code belongs here if the correctness of a plain read or write depends on it. A feature that only uses reads
// and writes belongs in node/services.
//
// The packages of this layer are not a public API, and can change in any release.
package replication
