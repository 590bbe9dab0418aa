// Package assembly builds one node of a cluster from its components: the store, cluster metadata,
// peer transport, resolvers, coordinator, background repair and HTTP API.
//
// It is the top layer of a node, and may import all others. Code belongs here if it opens, connects or
// closes components; the work itself is done in their packages. The packages below this directory
// concern the whole process: its budgets of memory and files, its metrics, reloads of its
// configuration, and applying changes of the cluster metadata to its components.
//
// Start reading at [Open] in node.go, which opens the components in order and starts the background
// jobs. boot.go has the steps to readiness, and handle.go dispatches the messages of other nodes. Most
// other files connect the components of one area.
//
// This package and those below it are not a public API. To embed a node in a program, use package
// [dynamo/node].
package assembly
