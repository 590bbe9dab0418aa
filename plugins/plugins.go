// Package plugins embeds the built-in resolvers, which a cluster file names as builtin:NAME. They
// are WebAssembly modules that "make plugins" compiles from the C sources in src and lib. README.md
// describes each of them.
package plugins

import "dynamo/plugins/wasm"

// Module returns a copy of the named module and reports whether it exists.
func Module(name string) ([]byte, bool) { return wasm.Module(name) }
