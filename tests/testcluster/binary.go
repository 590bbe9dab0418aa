package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const mainPackage = "dynamo/cmd/dynamo"

// Builder builds the dynamo binary on first use, so that the tests of a package can share it.
// The zero value is ready to use. Call Remove when the tests have finished.
type Builder struct {
	// Flags are additional flags for go build.
	Flags []string

	once sync.Once
	dir  string
	err  error
}

// Binary returns the path of the binary. Under -short it skips the test instead.
func (b *Builder) Binary(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped in short mode: builds and runs the dynamo binary")
	}
	return b.Build(t)
}

// Build is like Binary, but does not skip. It is for the few tests of real processes that run under -short.
func (b *Builder) Build(t testing.TB) string {
	t.Helper()
	b.once.Do(func() { b.err = b.build() })
	if b.err != nil {
		t.Fatal(b.err)
	}
	return filepath.Join(b.dir, "dynamo")
}

// Remove deletes the binary, if it was built.
func (b *Builder) Remove() {
	_ = os.RemoveAll(b.dir) // a leftover temporary directory does not fail the tests
}

func (b *Builder) build() (err error) {
	if b.dir, err = os.MkdirTemp("", "dynamo-test-"); err != nil {
		return err
	}
	// Unlike "go build", "go run" keeps the linked program in the build cache, so the tests of all packages
	// share one link. With -exec, it passes the program to cp instead of running it.
	args := slices.Concat([]string{"run", "-ldflags=-s -w", "-exec", "cp"}, b.Flags, []string{mainPackage, filepath.Join(b.dir, "dynamo")})
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", mainPackage, err, out)
	}
	return statSources()
}

// statSources makes the binary's source files inputs of the test. The test cache only tracks files
// that the test process itself accesses, and would otherwise report a pass for a changed binary.
func statSources() error {
	const format = `{{if and .Module .Module.Main}}
{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}
{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", format, mainPackage).Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	for path := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == '\n' }) {
		if _, err := os.Stat(path); err != nil {
			return err
		}
	}
	return nil
}
