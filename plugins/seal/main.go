// Command seal embeds the law check samples in compiled plugins. With -sums it also records the
// SHA-256 of all sources and modules, so that stale modules can be detected without a C compiler.
//
//	seal [-sums] PLUGINS MODULES
package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dynamo/resolver/laws"
)

// sumsFile is the name of the checksum file in the plugins directory.
const sumsFile = "SHA256SUMS"

func main() {
	write := flag.Bool("sums", false, "write "+sumsFile)
	flag.Parse()
	if flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: seal [-sums] PLUGINS MODULES")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), flag.Arg(1), *write); err != nil {
		fmt.Fprintln(os.Stderr, "seal:", err)
		os.Exit(1)
	}
}

func run(dir, modules string, write bool) error {
	names, err := filepath.Glob(filepath.Join(modules, "*.wasm"))
	if err == nil && len(names) == 0 {
		err = errors.New("there are no modules")
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		plugin := strings.TrimSuffix(filepath.Base(name), ".wasm")
		if err := embed(name, filepath.Join(dir, "samples", plugin+".txt")); err != nil {
			return err
		}
	}
	if !write {
		return nil
	}
	b, err := sums(dir)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, sumsFile), b, 0o644)
}

// embed replaces a module's samples with those of a file. Each line is a value, or an operation
// if it starts with POST or PATCH. Binary data is written as "hex:" and hexadecimal digits.
func embed(module, samples string) error {
	b, err := os.ReadFile(module)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(samples)
	if err != nil {
		return err
	}
	var values [][]byte
	var operations []laws.Operation
	for line := range bytes.SplitSeq(bytes.TrimSpace(text), []byte("\n")) {
		contentType := ""
		if prefix, digits, ok := bytes.Cut(line, []byte("hex:")); ok {
			if line, err = hex.AppendDecode(slices.Clip(prefix), digits); err != nil {
				return fmt.Errorf("%s: %w", samples, err)
			}
			contentType = "application/octet-stream"
		}
		switch method, body, _ := bytes.Cut(line, []byte(" ")); string(method) {
		case "POST":
			operations = append(operations, laws.Operation{Body: body, ContentType: contentType})
		case "PATCH":
			operations = append(operations, laws.Operation{Body: body, ContentType: "application/merge-patch+json"})
		default:
			values = append(values, line)
		}
	}
	if b, err = laws.WithSamples(b, values); err != nil {
		return err
	}
	if b, err = laws.WithOperations(b, operations); err != nil {
		return err
	}
	return os.WriteFile(module, b, 0o644)
}

// sums is the SHA-256 of each file that a module depends on, and of the modules, in the format of sha256sum.
func sums(dir string) ([]byte, error) {
	files := []string{"COMPILER", "build.sh"}
	for _, pattern := range []string{"lib/*.h", "src/*", "samples/*", "wasm/*.wasm", "js/*.[ch]", "js/*.js", "js/host.*"} {
		more, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return nil, err
		}
		for _, f := range more {
			files = append(files, filepath.ToSlash(strings.TrimPrefix(f, filepath.Clean(dir)+string(filepath.Separator))))
		}
	}
	slices.Sort(files)
	var out bytes.Buffer
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(dir, f))
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(&out, "%x  %s\n", sha256.Sum256(b), f)
	}
	return out.Bytes(), nil
}
