// Package sandbox has the parts with which package resolver confines an untrusted WebAssembly module: fuel
// bounds its time, memory its space, wasi replaces the operating system, and frame encodes its input and
// output.
//
// The packages below this directory are not a public API, and can change in any release.
package sandbox
