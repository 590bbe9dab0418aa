// Longtests finds the tests that -short may skip or shorten, so that "make test-long" need not repeat
// the others. For each package that has such tests, it prints one line of arguments for go test.
//
// Usage:
//
//	longtests PACKAGE...
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// listedPackage is a package in the output of go list.
type listedPackage struct {
	ImportPath, Name, Dir string
	// Match is empty unless the package was named on the command line.
	Match []string
	// ForTest is set on the copy of a package that is compiled for a test binary.
	ForTest                            string
	Deps                               []string
	GoFiles, TestGoFiles, XTestGoFiles []string
}

func main() {
	lines, err := testArguments(".", os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	for _, line := range lines {
		fmt.Println(line)
	}
}

// testArguments returns the lines to print for the packages that match patterns in dir.
func testArguments(dir string, patterns []string) ([]string, error) {
	packages, err := listPackages(dir, patterns)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, p := range packages {
		hasTests := len(p.TestGoFiles)+len(p.XTestGoFiles) > 0
		if len(p.Match) == 0 || p.ForTest != "" || !hasTests {
			continue
		}
		g, err := loadGraph(p, packages)
		if err != nil {
			return nil, err
		}
		if tests := g.longTests(); len(tests) > 0 {
			lines = append(lines, fmt.Sprintf("%s -run ^(%s)$", p.ImportPath, strings.Join(tests, "|")))
		}
	}
	slices.Sort(lines)
	return lines, nil
}

// listPackages returns the matching packages, their test binaries and all dependencies, by import path.
func listPackages(dir string, patterns []string) (map[string]listedPackage, error) {
	const fields = "ImportPath,Name,Dir,Match,ForTest,Deps,GoFiles,TestGoFiles,XTestGoFiles"
	cmd := exec.Command("go", append([]string{"list", "-deps", "-test", "-json=" + fields}, patterns...)...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	packages := make(map[string]listedPackage)
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("decode the output of go list: %w", err)
		}
		packages[p.ImportPath] = p
	}
	return packages, nil
}

// loadGraph parses the part of p's test binary that can call testing.Short: the test files, and the
// helpers and libraries that depend on package testing.
func loadGraph(p listedPackage, packages map[string]listedPackage) (*graph, error) {
	g := &graph{packages: packages, users: make(map[symbol][]symbol)}
	for _, listedPath := range packages[p.ImportPath+".test"].Deps {
		dependency := packages[listedPath]
		if !slices.Contains(dependency.Deps, "testing") {
			continue
		}
		importPath, _, _ := strings.Cut(listedPath, " ") // a copy is listed as "path [p.test]"
		for _, name := range dependency.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dependency.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			g.addFile(importPath, file, strings.HasSuffix(name, "_test.go"))
		}
	}
	return g, nil
}
