// Package replicas reads a key from its replicas, and writes an object to them. It knows quorums, fallbacks,
// hints and slow nodes. It knows nothing of what a client has asked for, or of merges, queues and responses.
//
// Every call takes a [plan.Plan]:
//
//   - [Client.Read] answers a [Query] with [Findings] (read.go). [Client.ReadMany] does so for many keys at once.
//   - [Client.StoreAndReplicate] applies an update on this node and sends it to the others (replicate.go).
//     [Client.Replicate] sends an object that exists already, and a [Batch] sends many.
//   - [Client.AwaitSpread] waits until each read finds an object (spread.go).
//   - [Client.NewLog] presents the version logs of all nodes as one (history.go).
//
// Reads and writes both build on fanout.go.
package replicas
