// Package plan says which nodes a request for one key asks, and how many of them must answer. It does no I/O, and
// never sees a value.
//
// [New] makes a plan from a snapshot of the metadata. Afterwards, [Plan.IsPartial] judges the nodes that have answered.
package plan
