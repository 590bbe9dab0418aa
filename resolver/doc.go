// Package resolver merges the concurrent versions of a key by calling an application's WebAssembly
// module (semantic reconciliation in section 4.4 of the Dynamo paper). It knows nothing about
// keyspace policies or replication.
//
// A [Runtime] compiles modules, and a [Module] runs merges and updates. Start reading at
// [Runtime.Load] and [Module.Merge].
//
// This package is not a public API, except for [TrialMain], which a program with an embedded node
// needs. To write a resolver in Go, use package [dynamo/resolver/guest].
//
// # Sandbox
//
// Modules are untrusted. Package fuel validates a binary before the compiler sees it, and
// instruments it to count fuel and call depth. This package checks the ABI, and compiles a new
// module in a child process first (see [Trial]). Each merge starts from the module's initial state,
// with limits on fuel, call depth, memory and time. It has no files, environment or network, and
// its clock and random numbers are derived from the request.
//
// The result, including running out of fuel or stack, therefore depends only on the request, and a
// failed merge has no side effects. Only the timeout depends on the machine; it should be far
// longer than the fuel lasts. All nodes run compiled code, so [New] fails on platforms without a
// compiler.
//
// # Instance reuse
//
// The initial state is a snapshot of the memory and mutable globals after _initialize and
// dynamo_configure_v1, which run in an environment that depends only on the module. Instances are
// pooled and reset to the snapshot after each merge. That takes microseconds, whereas a new
// instance takes milliseconds. An instance is discarded if its merge failed, if the module modifies
// tables or drops segments, or if the initial state is too large.
//
// On Linux, each module holds a file descriptor for its snapshot, and each instance holds one for
// /proc/self/pagemap.
package resolver
