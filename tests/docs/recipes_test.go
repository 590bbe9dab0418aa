package docs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// TestRecipes follows the README's tutorial and each recipe as a reader would, and compares the
// output. The pages share one cluster, so their keyspaces must have different names.
func TestRecipes(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{Binary: builder.Build(t), Nodes: testcluster.Nodes(t, 3), Partitions: 256})
	c.Start()
	c.WaitReady()
	repository, err := filepath.Abs(root)
	assert.OK(t, err)
	for _, page := range recipePages(t) {
		t.Run(path.Base(page), func(t *testing.T) {
			if testing.Short() && page != "README.md" {
				t.Skip("skipped in short mode, which follows only the tutorial")
			}
			skipWithoutPrograms(t, page)
			text := strings.ReplaceAll(withFreePorts(t, read(t, page), c), "/path/to/dynamo", "'"+repository+"'")
			s := &shell{t: t, ctx: t.Context(), page: page, dir: t.TempDir()}
			s.env = append(os.Environ(), "DYNAMO_ENDPOINT="+c.Nodes[0].URL(), "PATH="+filepath.Dir(c.Binary)+":"+os.Getenv("PATH"), "no_proxy=127.0.0.1")
			for _, f := range savedFile.FindAllStringSubmatch(text, -1) {
				name, content := f[1], f[2]
				if strings.HasPrefix(content, "cluster: ") {
					content += "limits: {request_timeout: 30s, resolver_timeout: 30s}\n" // for a busy machine
				}
				s.save(name, content)
				installClient(t, s.dir, repository, name)
			}
			examples := parseExamples(text)
			if len(examples) < 3 {
				t.Fatalf("%s has %d commands, want at least 3", page, len(examples))
			}
			var interrupts []func()
			for _, e := range examples {
				e.exact = true
				if strings.HasPrefix(e.command, "dynamo up") {
					interrupts = append(interrupts, s.start(e))
				} else {
					s.run(e, 10*time.Minute)
				}
			}
			for _, interrupt := range interrupts {
				interrupt()
			}
		})
	}
}

// TestRecipePrograms skips the same recipes as TestRecipes, but runs none. "make test-long" prints its
// messages, because go test shows skipped tests only with -v.
func TestRecipePrograms(t *testing.T) {
	for _, page := range recipePages(t) {
		t.Run(path.Base(page), func(t *testing.T) { skipWithoutPrograms(t, page) })
	}
}

// recipeRow matches a row of the index's table, and captures the page that it links to.
var recipeRow = regexp.MustCompile(`(?m)^\| \[[^\]]+\]\(([^)#]+\.md)\)`)

// recipePages returns the README, the index of the recipes, which has a recipe too, and the pages in
// its table. The table must list every page of docs/recipes.
func recipePages(t *testing.T) []string {
	t.Helper()
	const index = "docs/recipes.md"
	pages := []string{"README.md", index}
	for _, row := range recipeRow.FindAllStringSubmatch(read(t, index), -1) {
		pages = append(pages, path.Join("docs", row[1]))
	}
	files, err := fs.Glob(os.DirFS(root), "docs/recipes/*.md")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no recipes: %v", err)
	}
	for _, file := range files {
		if !slices.Contains(pages, file) {
			t.Errorf("%s does not link to %s", index, file)
		}
	}
	return pages
}

// skipWithoutPrograms skips the test if this machine cannot run a command of the page.
func skipWithoutPrograms(t *testing.T, page string) {
	t.Helper()
	text := read(t, page)
	for _, p := range []struct{ usage, needs, probe string }{
		{"\n$ curl ", "curl", "command -v curl"},
		{"| jq ", "jq", "command -v jq"},
		{"\n$ python3 ", "Python 3.10", "python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))'"},
		{"\n$ node ", `Node.js and "make client/js/dist/index.js"`, "command -v node && cd client/js && test -f dist/index.js && test -d node_modules/yjs"},
	} {
		if !strings.Contains(text, p.usage) {
			continue
		}
		probe := exec.CommandContext(t.Context(), "sh", "-c", p.probe)
		probe.Dir = root
		if probe.Run() != nil {
			t.Skipf("SKIPPED: %s is NOT tested, because it needs %s", page, p.needs)
		}
	}
}

var loopbackAddress = regexp.MustCompile(`(?:localhost|127\.0\.0\.1):\d+`)

// withFreePorts replaces the addresses of "dynamo up" in a page with those of c, and all other
// loopback addresses with free ones.
func withFreePorts(t *testing.T, text string, c *testcluster.Cluster) string {
	t.Helper()
	byPort := make(map[string]string)
	for i, n := range c.Nodes {
		byPort[fmt.Sprint(7101+i)] = n.HTTP
	}
	return loopbackAddress.ReplaceAllStringFunc(text, func(address string) string {
		_, port, _ := strings.Cut(address, ":")
		if byPort[port] == "" {
			byPort[port] = ports.Free(t, 1)[0]
		}
		return byPort[port]
	})
}

// installClient puts the client that a program imports into its directory. It copies the files,
// because the test cache tracks only those that the test process reads.
func installClient(t *testing.T, dir, repository, program string) {
	t.Helper()
	var err error
	switch path.Ext(program) {
	case ".py":
		err = os.CopyFS(filepath.Join(dir, "dynamo_client"), os.DirFS(filepath.Join(repository, "client/python/dynamo_client")))
	case ".mjs":
		source, modules := filepath.Join(repository, "client/js"), filepath.Join(dir, "node_modules")
		err = errors.Join(
			os.CopyFS(filepath.Join(modules, "dynamo-client/dist"), os.DirFS(filepath.Join(source, "dist"))),
			os.WriteFile(filepath.Join(modules, "dynamo-client/package.json"), []byte(read(t, "client/js/package.json")), 0o600),
			os.Symlink(filepath.Join(source, "node_modules/yjs"), filepath.Join(modules, "yjs")),
		)
	}
	if err != nil {
		t.Fatalf("install the client for %s: %v", program, err)
	}
}
