// Package coordinator executes client requests: it chooses the replicas, waits for a quorum, and
// builds the response (Dynamo paper, sections 4.5 and 5).
//
// # Layers
//
// Each of these packages imports only those below it:
//
//	coordinator        what a client has asked for: writes, queues, votes, merges and responses
//	internal/rounds    the Paxos proposer, which decides and stores the object of a conditional write
//	internal/replicas  reads a key from its replicas, and writes an object to them
//	internal/scan      finds the next keys of a keyspace on all members
//	internal/plan      which nodes a request asks, and whether their answers suffice; no I/O
//	internal/calls     one call to one node: its deadline, its errors, and when the node counts as slow or down
//
// A request makes a plan (planning.go), and passes it to package replicas. Every read of a key is a replicas.Query,
// whether for a GET, a batch, a watch, a snapshot or a write that needs the value. Its Findings name the nodes that
// have answered, and plan.IsPartial decides from those whether the response is marked as partial. A listing asks the
// same function about each partition.
//
// # Reading order
//
// Most of these files open with an overview, and many with an example.
//
//   - A PUT: write.go has the steps, and class.go decides what a write is. route.go chooses its coordinator, and
//     ways.go the way in which that stores it. direct.go is the path of most: needs.go and learn.go find out what
//     to ask other replicas, retry.go recognizes a repeated write, and outcome.go answers it.
//   - A GET: get.go has the replicas read, and show.go turns their join into a response.
//   - An operation, or a write to a busy key: queue.go, then commitgroup.go.
//   - A DELETE without a context: delete.go.
//   - A conditional write: the examples in write.go and condition.go, then package rounds for the Paxos round
//     that decides it. It runs in a commit group, so read commitgroup.go too. shortround.go saves a step.
//     lww.go makes a context a condition.
//   - A heal after a network partition: the example in queue.go, then checkpoint.go and steps.go.
//   - Many keys at once: batch.go, batchwrite.go and runs.go.
//   - Listings and explanations are in node/services. reading.go has the steps that they take here.
//
// docs/internals/source-map.md defines the terms.
package coordinator
