package resolver

import (
	"embed"
	"io/fs"
)

// The files are embedded here because go:embed cannot reach a parent directory, and package guest
// itself is compiled into every resolver.
//
//go:embed guest/*.go guest/exact/*.go guest/features/*.go guest/merge3/*.go
var guestSource embed.FS

// GuestSource returns the source files of package guest and its subpackages, in the directory "guest".
func GuestSource() fs.FS { return guestSource }
