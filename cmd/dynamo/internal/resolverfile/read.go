// Package resolverfile reads resolvers and their samples from local files, and loads them without a
// cluster.
package resolverfile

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

	"dynamo/client"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/node/services/resolvers"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/plugins/wasm"
)

// ReadModule reads a module file, or takes builtin:NAME from this binary.
func ReadModule(file string) ([]byte, error) {
	name, builtin := strings.CutPrefix(file, config.BuiltinPrefix)
	if !builtin {
		return readResolverFile(file)
	}
	b, ok := plugins.Module(name)
	if !ok {
		return nil, fmt.Errorf("there is no builtin resolver %q: choose one of %s", name, strings.Join(wasm.Names(), ", "))
	}
	return b, nil
}

// readResolver reads a resolver in any language, and returns its module and configuration.
func readResolver(file string, configuration []byte) (module, _ []byte, err error) {
	text, err := ReadModule(file)
	if err != nil {
		return nil, nil, err
	}
	media, err := languageOf(file, text)
	if err != nil {
		return nil, nil, err
	}
	return resolvers.Engines{Builtins: plugins.Module, JavaScript: js.Engine}.Translate(media, file, text, configuration)
}

// ReadUpload reads a resolver from a file, with its optional configuration and directory of samples.
func ReadUpload(file, configFile, samplesDir string) (u client.Upload, err error) {
	source, err := readResolverFile(file)
	if err != nil {
		return u, err
	}
	u.Name = filepath.Base(file)
	switch media, err := languageOf(file, source); {
	case err != nil:
		return u, err
	case media == "":
		u.Module = source
	case media == resolvers.MediaJavaScript:
		u.Script = source
	default:
		u.Rules = source
	}
	if configFile != "" {
		if u.Config, err = os.ReadFile(configFile); err != nil {
			return u, err
		}
	}
	return WithSamples(u, samplesDir)
}

// WithSamples adds the sample values and operations of a directory to u. An empty name adds none.
func WithSamples(u client.Upload, dir string) (_ client.Upload, err error) {
	if u.Samples, err = ReadSamples(dir); err != nil {
		return u, err
	}
	operations, err := ReadOperations(dir)
	for _, op := range operations {
		u.Operations = append(u.Operations, schema.SampleOperation(op))
	}
	return u, err
}

// readResolverFile reads the file of a resolver. Its errors name the next step after a common mistake.
func readResolverFile(file string) ([]byte, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s is a directory; name the .wasm, .js or .yaml file in it", file)
	}
	source, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) && slices.Contains(wasm.Names(), file) {
		return nil, fmt.Errorf("%w; for the built-in resolver, write %s%s", err, config.BuiltinPrefix, file)
	}
	return source, err
}

// languageOf returns a resolver's media type from its file name. It rejects a text file with an
// unknown extension.
func languageOf(file string, text []byte) (string, error) {
	media := resolvers.MediaOf(file)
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
