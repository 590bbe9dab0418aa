package docs

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/plugins/js"
	"dynamo/tests/testcluster"
)

var useCrates = flag.Bool("crates", false, "follow the examples that need packages from crates.io")

const clientsPage = "docs/reference/clients.md"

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

	t.Run("client", func(t *testing.T) {
		program, examples := findProgram(t, clientsPage, "dynamo/client")
		s := newReader(t, clientsPage, c.Binary, node.URL())
		s.save("main.go", program)
		here := strings.NewReplacer("/path/to/dynamo", "'"+root+"'", "127.0.0.1:7101", node.HTTP)
		for _, e := range examples {
			e.command = here.Replace(e.command)
			s.run(e, 5*time.Minute)
		}
	})
	t.Run("resolvers", func(t *testing.T) {
		const page = "docs/resolvers.md"
		text := read(t, page)
		if _, err := js.Engine(); err != nil {
			t.Logf("SKIPPED the sections with JavaScript: %v", err)
			text = withoutSection(t, withoutSection(t, text, "JavaScript"), "Check")
		}
		if reason := whyNoRust(t); reason != "" {
			t.Log("SKIPPED the section Rust:", reason)
			text = withoutSection(t, text, "Rust")
		}
		s := newReader(t, page, c.Binary, node.URL())
		s.follow(text)
		s.checkProfiles("people")
		if strings.Contains(text, "\n## Rust\n") {
			s.checkProfiles("members")
		}
	})
	interrupt()
}

// whyNoRust returns the reason why a resolver in Rust with libraries cannot be built, or "".
func whyNoRust(t *testing.T) string {
	if !*useCrates {
		return "it needs crates.io: run make bundles-check"
	}
	dir, _ := exec.CommandContext(t.Context(), "rustc", "--print=target-libdir", "--target=wasm32-unknown-unknown").Output()
	if _, err := os.Stat(strings.TrimSpace(string(dir))); err != nil {
		return "it needs Rust with the target wasm32-unknown-unknown"
	}
	return ""
}

// checkProfiles tests what the page on resolvers says about its function update, but does not show.
func (s *shell) checkProfiles(keyspace string) {
	s.t.Helper()
	update := "dynamo kv update " + keyspace + " ann "
	for _, refused := range []string{`'{"logins":5}' --patch`, `'{"name":"Bo","x":"y"}' --patch`, `'{"name":"Bo"}'`} {
		s.run(example{command: update + refused + " 2>&1 | grep -q operation_refused"}, time.Minute)
	}
	s.run(example{command: update + `'{"name":null}' --patch --return-value`, output: []string{`{"name":"","logins":1}`}}, time.Minute)
}

// cutSection splits a page around a section of the second level that is not the last one.
func cutSection(t *testing.T, page, title string) (before, section, after string) {
	t.Helper()
	before, rest, _ := strings.Cut(page, "\n## "+title+"\n")
	section, after, found := strings.Cut(rest, "\n## ")
	if !found {
		t.Fatalf("the page has no section %q", title)
	}
	return before, section, "\n## " + after
}

func withoutSection(t *testing.T, page, title string) string {
	t.Helper()
	before, _, after := cutSection(t, page, title)
	return before + after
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
