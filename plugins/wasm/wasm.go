// Package wasm embeds the modules of the built-in resolvers. It is not a public API; programs use
// [dynamo/plugins.Module].
package wasm

import (
	"embed"
	"fmt"
	"strings"
)

//go:embed *.wasm
var modules embed.FS

const ext = ".wasm"

// Module returns a copy of the named module and reports whether it exists.
func Module(name string) ([]byte, bool) {
	b, err := modules.ReadFile(name + ext)
	return b, err == nil
}

// Names lists the modules, sorted.
func Names() []string {
	entries, err := modules.ReadDir(".")
	if err != nil {
		panic(fmt.Sprintf("plugins: the binary was built without modules: %v", err)) // unreachable: go:embed requires a match
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = strings.TrimSuffix(e.Name(), ext)
	}
	return names
}
