// Package plugins embeds the built-in resolvers, which a cluster file names as builtin:NAME. They
// are WebAssembly modules that "make plugins" compiles from the C sources in src and lib. README.md
// describes each of them.
package plugins

import (
	"embed"
	"fmt"
	"io/fs"
	"strings"
)

//go:embed wasm/*.wasm
var modules embed.FS

//go:embed lib/decimal.h lib/json.h lib/memory.h lib/merge3.h lib/plugin.h lib/update.h
var headers embed.FS

const (
	dir = "wasm"
	ext = ".wasm"
)

// Module returns a copy of the named module and reports whether it exists.
func Module(name string) ([]byte, bool) {
	b, err := modules.ReadFile(dir + "/" + name + ext)
	return b, err == nil
}

// Headers returns the guest library for C: the headers that the built-in resolvers use for memory,
// JSON, numbers and the ABI.
func Headers() fs.FS {
	dir, _ := fs.Sub(headers, "lib") // fails only for an invalid name
	return dir
}

// Names lists the modules, sorted.
func Names() []string {
	entries, err := modules.ReadDir(dir)
	if err != nil {
		panic(fmt.Sprintf("plugins: the binary was built without modules: %v", err)) // unreachable: go:embed requires a match
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = strings.TrimSuffix(e.Name(), ext)
	}
	return names
}
