//go:build simulator

package host

import _ "embed"

// built is the compressed simulator. The go command cannot tell whether the file matches the
// sources, so it is embedded only under a build tag, which the Makefile sets if it is up to date.
//
//go:embed module/sim.wasm.gz
var built string
