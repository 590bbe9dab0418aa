package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"dynamo/node/config"
	"dynamo/node/versions"
	"dynamo/plugins"
)

// readResolverFile reads the file of a resolver. Its errors name the next step after a common mistake.
func readResolverFile(file string) ([]byte, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s is a directory; name the .wasm, .js or .yaml file in it", file)
	}
	source, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) && slices.Contains(plugins.Names(), file) {
		return nil, fmt.Errorf("%w; for the built-in resolver, write %s%s", err, config.BuiltinPrefix, file)
	}
	return source, err
}

// checkUploadOrder reports the arguments "FILE KEYSPACE" of an upload, which are in the wrong order.
func checkUploadOrder(keyspace, file string) error {
	if config.IsKeyspaceName(keyspace) || !config.IsKeyspaceName(file) {
		return nil
	}
	if _, err := os.Stat(keyspace); err != nil && !strings.HasPrefix(keyspace, config.BuiltinPrefix) {
		return nil
	}
	return usageError{fmt.Errorf("the keyspace comes first: dynamo resolver upload %s %s", file, keyspace)}
}

// languageOf returns a resolver's media type from its file name. It rejects a text file with an
// unknown extension.
func languageOf(file string, text []byte) (string, error) {
	media := versions.MediaOf(file)
	if media == "" && len(text) > 0 && !bytes.HasPrefix(text, []byte("\x00asm")) && utf8.Valid(text) {
		return "", fmt.Errorf("%s is not a WebAssembly module; %s", file, buildAdvice(file))
	}
	return media, nil
}

// buildAdvice says how to turn a source file into a resolver.
func buildAdvice(file string) string {
	const project = `build it to a .wasm file first; "dynamo resolver new %s DIR" creates a project with the build command`
	switch strings.ToLower(filepath.Ext(file)) {
	case ".ts", ".mts", ".cts", ".cjs":
		return fmt.Sprintf("bundle it to a script first: npx esbuild %s --bundle --format=esm --outfile=merge.js", file)
	case ".go":
		return "build it first: GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o resolver.wasm"
	case ".rs":
		return fmt.Sprintf(project, "rust")
	case ".c", ".cc", ".cpp":
		return fmt.Sprintf(project, "c")
	case ".wat":
		return "assemble it first: wat2wasm " + file
	}
	return "the names of scripts end in .js, those of merge rules in .yaml or .json, and other source code must be built to a .wasm file"
}
