// Package js embeds the JavaScript engine, a resolver module that runs the script passed as its
// configuration. The engine is QuickJS-NG from an npm package, linked with engine.c. prelude.js
// defines the script's environment. Run "make js" before compiling to include the engine.
package js

import (
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

//go:embed all:module
var built embed.FS

//go:embed dynamo.d.ts helpers.js
var types embed.FS

// Types returns dynamo.d.ts, the TypeScript declarations for scripts, and helpers.js, which defines the
// declared globals for unit tests.
func Types() fs.FS { return types }

// ErrMissing is returned by Engine if the binary was built without the engine.
var ErrMissing = errors.New("this binary was built without the JavaScript engine: install Node.js and npm, then run make binary")

// Engine returns a copy of the module.
func Engine() ([]byte, error) {
	packed, err := built.ReadFile("module/engine.wasm.gz")
	if err != nil {
		return nil, ErrMissing
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("the JavaScript engine is damaged: %w", err)
	}
	module, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("the JavaScript engine is damaged: %w", err)
	}
	return module, nil
}
