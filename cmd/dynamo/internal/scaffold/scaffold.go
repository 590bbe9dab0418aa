// Package scaffold writes new resolver projects. A project contains the guest library of its
// language, so it builds without a checkout of this repository. Only TypeScript needs a network, for npm.
package scaffold

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"dynamo/plugins/js"
	"dynamo/plugins/lib"
	"dynamo/resolver"
)

// templates has a directory for each language, "common" for all of them, and "votes" and "nodetest" with
// the files that several share. Files that end in templateSuffix are executed with the Project. Go
// files have it too, which hides them from the go command.
//
//go:embed templates
var templates embed.FS

const templateSuffix = ".tmpl"

// Project describes the project for one language.
type Project struct {
	Language string
	// Source is the file to edit, and Resolver the file to upload.
	Source, Resolver string
	// Needs names the tools that Build requires.
	Needs string
	// Build and UnitTest are shell commands. A project may lack either.
	Build    []string
	UnitTest string
	// Library is the path of the guest library within the project, if there is one.
	Library string

	templates []string
	library   fs.FS
	// libraryDir is the directory of the project that gets the files of library.
	libraryDir string
}

// Projects returns the projects for all languages.
func Projects() []Project {
	return []Project{
		{
			Language: "go", Source: "main.go", Resolver: "resolver.wasm", Needs: "Go 1.24 or later",
			Build:    []string{"GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=-s -o resolver.wasm ."},
			UnitTest: "go test .",
			Library:  "dynamo/", library: resolver.GuestSource(), libraryDir: "dynamo/resolver", templates: []string{"votes"},
		},
		{
			Language: "rust", Source: "src/lib.rs", Resolver: "resolver.wasm",
			Needs: "Rust with a WebAssembly target: `rustup target add wasm32-unknown-unknown`",
			Build: []string{
				"cargo build --release --target wasm32-unknown-unknown --target-dir target",
				"cp target/wasm32-unknown-unknown/release/resolver.wasm .",
			},
			UnitTest: "cargo test",
			Library:  "src/dynamo.rs",
		},
		{
			Language: "c", Source: "resolver.c", Resolver: "resolver.wasm", Needs: "clang 14 or later, and wasm-ld from the package lld",
			// When it links with -O, clang runs wasm-opt if that is installed, and some versions reject bulk memory.
			Build: []string{
				"clang --target=wasm32 -std=c11 -Os -mbulk-memory -ffreestanding -Wall -Wextra -Wno-unused-function -c resolver.c",
				"clang --target=wasm32 -nostdlib -Wl,--no-entry -Wl,--strip-all -Wl,--stack-first -o resolver.wasm resolver.o",
			},
			Library: "dynamo/", library: lib.Headers(), libraryDir: "dynamo", templates: []string{"votes"},
		},
		{
			Language: "js", Source: "merge.js", Resolver: "merge.js",
			UnitTest: "node --test",
			Library:  "helpers.js", library: js.Types(), templates: []string{"votes", "nodetest"},
		},
		{
			Language: "ts", Source: "merge.ts", Resolver: "merge.js", Needs: "Node.js 20 or later, and npm",
			Build:    []string{"npm install --no-audit --no-fund", "npm run build"},
			UnitTest: "node --test",
			Library:  "helpers.js", library: js.Types(), templates: []string{"votes", "nodetest"},
		},
		{Language: "rules", Source: "rules.yaml", Resolver: "rules.yaml"},
	}
}

// Write creates the project in dir, which must be missing or contain only hidden files.
func (p Project) Write(dir string) error {
	files, err := p.files()
	if err != nil {
		return fmt.Errorf("generate the %s project: %w", p.Language, err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			return fmt.Errorf("directory %s is not empty: it contains %q", dir, e.Name())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(file), 0o777); err != nil {
			return err
		}
		if err := os.WriteFile(file, files[name], 0o666); err != nil {
			return err
		}
	}
	return nil
}

// files returns the contents of the project's files by path.
func (p Project) files() (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, dir := range slices.Concat([]string{"common", p.Language}, p.templates) {
		if err := p.addFiles(files, templates, "templates/"+dir, ""); err != nil {
			return nil, err
		}
	}
	if p.library == nil {
		return files, nil
	}
	return files, p.addFiles(files, p.library, ".", p.libraryDir)
}

// addFiles adds the files below the directory from to the project's directory to, except for the
// tests of a Go library.
func (p Project) addFiles(files map[string][]byte, source fs.FS, from, to string) error {
	return fs.WalkDir(source, from, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(name, "_test.go") {
			return err
		}
		b, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		name, isTemplate := strings.CutSuffix(strings.TrimPrefix(name, from+"/"), templateSuffix)
		if isTemplate {
			if b, err = p.execute(name, b); err != nil {
				return err
			}
		}
		files[path.Join(to, name)] = b
		return nil
	})
}

// execute fills in a template. Its delimiters are << and >>, because Go source contains {{.
func (p Project) execute(name string, text []byte) ([]byte, error) {
	t, err := template.New(name).Delims("<<", ">>").Parse(string(text))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = t.Execute(&out, p)
	return out.Bytes(), err
}
