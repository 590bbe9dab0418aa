package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/plugins/js"
	"dynamo/tests/testcluster"
)

// TestOtherModules builds the documentation's Go programs in separate modules, as a reader would,
// and runs them against a node.
func TestOtherModules(t *testing.T) {
	root, err := filepath.Abs("../..")
	assert.OK(t, err)
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 1)})
	dir, node := filepath.Dir(c.Binary), c.Nodes[0]
	terminal := &shell{t: t, ctx: t.Context(), page: "this test", dir: dir, env: os.Environ()}
	interrupt := terminal.start(example{command: "./dynamo up -f '" + c.File + "'", output: []string{"Ctrl-C stops all nodes."}})

	for imported, page := range map[string]string{"dynamo/client": "docs/reference/clients.md", "dynamo/resolver/guest": "docs/writing-resolvers.md"} {
		t.Run(filepath.Base(imported), func(t *testing.T) {
			program, examples := findProgram(t, page, imported)
			s := &shell{t: t, ctx: t.Context(), page: page, dir: t.TempDir()}
			s.env = append(os.Environ(), "DYNAMO_ENDPOINT="+node.URL(), "PATH="+dir+":"+os.Getenv("PATH"))
			s.save("main.go", program)
			here := strings.NewReplacer("/path/to/dynamo", "'"+root+"'", "127.0.0.1:7101", node.HTTP)
			for _, e := range examples {
				e.command = here.Replace(e.command)
				s.run(e, 5*time.Minute)
			}
		})
	}
	t.Run("resolvers", func(t *testing.T) {
		s := &shell{t: t, ctx: t.Context(), page: "docs/writing-resolvers.md", dir: t.TempDir()}
		s.env = append(os.Environ(), "DYNAMO_ENDPOINT="+node.URL(), "PATH="+dir+":"+os.Getenv("PATH"))
		text, err := os.ReadFile(filepath.Join(root, s.page))
		assert.OK(t, err)
		guide, _, _ := strings.Cut(string(text), "\n```go\n") // that program ran above
		if _, err := js.Engine(); err != nil {
			t.Logf("SKIPPED the part about JavaScript: %v", err)
			guide, _, _ = strings.Cut(guide, "\n## JavaScript\n")
		}
		files := savedFile.FindAllStringSubmatch(guide, -1)
		for _, f := range files {
			s.save(f[1], f[2])
		}
		examples := parseExamples(guide)
		if len(files) == 0 || len(examples) < 5 {
			t.Fatalf("got %d files and %d commands, want at least 1 and 5", len(files), len(examples))
		}
		for _, e := range examples {
			s.run(e, 5*time.Minute)
		}
	})
	interrupt()
}

// findProgram returns the Go program of a page that imports a package, and the commands in the next
// code block.
func findProgram(t *testing.T, page, imported string) (program string, examples []example) {
	t.Helper()
	for _, block := range strings.Split(read(t, page), "\n```go\n")[1:] {
		program, rest, _ := strings.Cut(block, "\n```\n")
		if !strings.HasPrefix(program, "package main") || !strings.Contains(program, `"`+imported+`"`) {
			continue
		}
		if _, commands, found := strings.Cut(rest, "\n```"); found {
			commands, _, _ = strings.Cut(commands, "\n```\n")
			examples = parseExamples("```" + commands)
		}
		if len(examples) == 0 {
			t.Fatalf("%s: no commands below the program that uses %s", page, imported)
		}
		return program, examples
	}
	t.Fatalf("%s has no program that uses %s", page, imported)
	return "", nil
}
