// Package coordinator executes client requests: it chooses the replicas, waits for a quorum, and
// builds the response (Dynamo paper, sections 4.5 and 5).
//
// # Layers
//
// Each of these packages imports only those below it:
//
//	coordinator         routes each request, and takes it through the steps below; batches
//	internal/queue      stores the writes of a key in turn: operations, conditions, busy keys, checkpoints
//	internal/direct     stores a put or delete without a queue, and answers its retry
//	internal/survivors  looks for the puts that have survived a delete
//	internal/outcome    builds the response to a stored write
//	internal/accept     checks a write, and gives it its time, its deadline and its class
//	internal/learn      reads what a write must know about its key; has the State that all steps share
//	internal/view       merges siblings for a reader, with ETag and context
//	internal/classify   decides what a write is; no I/O
//	internal/forward    has exactly one other node execute a write
//	internal/hosts      chooses the node with a key's queue
//	internal/tokens     seals and opens contexts
//	internal/rounds     the Paxos proposer, which decides and stores the object of a conditional write
//	internal/replicas   reads a key from its replicas, and writes an object to them
//	internal/scan       finds the next keys of a keyspace on all members
//	internal/plan       which nodes a request asks, and whether their answers suffice; no I/O
//	internal/calls      one call to one node: its deadline, its errors, and when the node counts as slow or down
//
// Packages problems and stats have the errors and the counters that several of them share. A write and its result are
// kv.Write and kv.Result in all of them, and between nodes.
//
// A request makes a plan, and passes it to package replicas. Every read of a key is a replicas.Query,
// whether for a GET, a batch, a watch, a snapshot or a write that needs the value. Its Findings name the nodes that
// have answered, and plan.IsPartial decides from those whether the response is marked as partial. A listing asks the
// same function about each partition.
//
// # Reading order
//
// Most of these files and packages open with an overview, and many with an example.
//
//   - A PUT: write.go has the steps, and classify decides what a write is. route.go chooses its coordinator, and
//     ways.go the way in which that stores it. Most writes then pass learn, direct and outcome.
//   - A GET: get.go has the replicas read, and view turns their join into a response.
//   - An operation, or a write to a busy key: package queue.
//   - A DELETE without a context: delete.go.
//   - A conditional write: the examples in write.go and queue/condition.go, then package rounds for the Paxos round
//     that decides it. It runs in a commit group, so read queue/commitgroup.go too. queue/shortround.go saves a step.
//     classify/lww.go makes a context a condition.
//   - A heal after a network partition: the example of package queue, then view/checkpoint.go and queue/steps.go.
//   - Many keys at once: batch.go, batchwrite.go and runs.go.
//   - Listings and explanations are in node/services. reading.go has the steps that they take here.
//
// docs/internals/source-map.md defines the terms.
package coordinator
