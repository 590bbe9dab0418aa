// Package coordinator runs the state machine of one client request: which replicas to ask, how many
// answers suffice, what to say and what goes on afterwards (Dynamo paper, sections 4.5 and 5).
//
// Writes start in put.go and reads in get.go; show.go decides what a key shows. change.go prepares
// writes for exact merges, and queue.go takes operations and contended writes.
package coordinator
