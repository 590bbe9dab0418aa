// Package merging is the layer that computes one value from the siblings of a key. Package conflict applies the
// keyspace's policy and owns the loaded resolvers. Package replay finds the common ancestors, so that each
// change counts once. Code belongs here if it computes with versions. It gets those that it lacks, and modules,
// through functions that the assembly injects.
//
// The layer also includes two directories at the top of the repository: resolver runs and checks WebAssembly
// modules, and plugins has the built-in ones.
//
// The packages below this directory are not a public API, and can change in any release.
package merging
