// Package coordinator executes client requests: it chooses the replicas, waits for a quorum, and
// builds the response (Dynamo paper, sections 4.5 and 5).
//
// Start with write.go, which follows a PUT from validation to replication, and read.go. Both take a
// plan (plan.go) and run a fanout (fanout.go), which sends the requests that a quorum.Tracker asks
// for. batch.go runs one fanout per key and combines their messages.
//
// forward.go passes a write to another node. change.go prepares writes for exact merges, and queue.go
// serializes operations and contended writes. show.go turns an object into a response.
package coordinator
