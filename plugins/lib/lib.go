// Package lib embeds the headers that a new resolver project in C gets. It is not a public API.
package lib

import (
	"embed"
	"io/fs"
)

//go:embed decimal.h json.h memory.h merge3.h plugin.h update.h
var headers embed.FS

// Headers returns the guest library for C: the headers that the built-in resolvers use for memory,
// JSON, numbers and the ABI.
func Headers() fs.FS { return headers }
