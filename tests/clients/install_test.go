package clients

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var installFlag = flag.Bool("install", false, "install the clients from a clone of the last commit; needs the npm registry")

// TestInstallFromGit installs each client as docs/reference/clients.md describes, and merges a cart with it.
func TestInstallFromGit(t *testing.T) {
	if !*installFlag {
		t.Skip("needs -install: run make clients SCOPE=install")
	}
	head, err := exec.Command("git", "rev-parse", "HEAD").Output()
	if err != nil {
		t.Skipf("SKIPPED: %s needs the git history: %v", t.Name(), err)
	}
	commit := strings.TrimSpace(string(head))
	repository := filepath.Join(t.TempDir(), "dynamo.git")
	checkout := project{t: t, dir: "../.."}
	checkout.run("git", "clone", "--quiet", "--bare", ".", repository)
	url := "git+file://" + repository
	endpoint := startCartNode(t)

	t.Run("npm", func(t *testing.T) {
		p := newProject(t, "npm", "--version")
		manifest := readManifest(t, "../../client/js/package.json")
		oldestYjs := strings.TrimPrefix(manifest.PeerDependencies["yjs"], "^")
		p.run("npm", "init", "--yes")
		p.run("npm", "pkg", "set", "type=module")
		p.run("npm", "install", "--no-audit", "--save-exact", "yjs@"+oldestYjs, "y-protocols@"+manifest.DevDependencies["y-protocols"])
		p.run("npm", "install", "--no-audit", url+"#"+commit)
		p.wantMergedCart("node", "cart.mjs", endpoint)

		assert.OK(t, os.CopyFS(filepath.Join(p.dir, "test"), os.DirFS("../../client/js/test")))
		testYjsProvider(t, p.dir)
	})
	t.Run("pip", func(t *testing.T) {
		p := newProject(t, "python3", "-c", "import setuptools.command.bdist_wheel, pip")
		p.run("python3", "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", ".",
			url+"@"+commit+"#subdirectory=client/python")
		p.wantMergedCart("python3", "cart.py", endpoint)
	})
	t.Run("go", func(t *testing.T) {
		p := newProject(t, "go", "version")
		// A module path cannot be a file URL, so git redirects the host to the clone.
		p.env = []string{
			"GOPRIVATE=127.0.0.1", "GIT_CONFIG_COUNT=1",
			"GIT_CONFIG_KEY_0=url.file://" + filepath.Dir(repository) + "/.insteadOf", "GIT_CONFIG_VALUE_0=https://127.0.0.1/",
		}
		p.run("go", "mod", "init", "example.com/shop")
		p.run("go", "mod", "edit", "-require=dynamo@v0.0.0", "-replace=dynamo=127.0.0.1/dynamo.git@"+commit)
		p.run("go", "mod", "tidy")
		p.wantMergedCart("go", "run", ".", endpoint)
	})
}

// "go mod tidy" also resolves the imports of the tests of each package that a program imports.
func TestGoProgramNeedsNoOtherModule(t *testing.T) {
	checkout, err := filepath.Abs("../..")
	assert.OK(t, err)
	p := newProject(t, "go", "version")
	p.env = []string{"GOPROXY=off", "GOWORK=off", "GOMODCACHE=" + t.TempDir()}
	p.run("go", "mod", "init", "example.com/shop")
	p.run("go", "mod", "edit", "-require=dynamo@v0.0.0", "-replace=dynamo="+checkout)
	p.run("go", "mod", "tidy")
	if !strings.Contains(p.run("go", "list", "-deps", "."), "dynamo/client") {
		t.Error("the program does not import the client")
	}
}

// npm installs only the root of a repository, so a second manifest there describes the same package.
func TestRootManifestMatchesPackage(t *testing.T) {
	want := readManifest(t, "../../client/js/package.json")
	want.DevDependencies = nil
	for _, files := range want.Exports {
		for condition, file := range files {
			files[condition] = "./client/js/" + strings.TrimPrefix(file, "./")
		}
	}
	if got := readManifest(t, "../../package.json"); !reflect.DeepEqual(got, want) {
		t.Errorf("package.json differs from client/js/package.json:\ngot  %+v\nwant %+v", got, want)
	}
}

// npmManifest is a part of package.json.
type npmManifest struct {
	Name, Version                                   string
	Exports                                         map[string]map[string]string
	Dependencies, DevDependencies, PeerDependencies map[string]string
	Engines, PeerDependenciesMeta, SideEffects      any
}

func readManifest(t *testing.T, path string) (m npmManifest) {
	t.Helper()
	text, err := os.ReadFile(path)
	assert.OK(t, err)
	assert.OK(t, json.Unmarshal(text, &m))
	return m
}

// startCartNode starts a node, and returns its URL once it merges carts.
func startCartNode(t *testing.T) string {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 1),
		YAML: "keyspaces: [{name: carts, conflict: resolver, resolver: 'builtin:cart'}]\n",
	})
	c.Start()
	c.WaitReady()
	c.Put("n1", "carts", "probe", `{"items":{"tea":1}}`, client.CallOptions{})
	c.Put("n1", "carts", "probe", `{"items":{"mug":1}}`, client.CallOptions{})
	c.GetMerged("n1", "carts", "probe")
	return c.Node("n1").URL()
}

// project is a directory in which a user runs commands.
type project struct {
	t   *testing.T
	dir string
	env []string
}

// newProject returns a directory outside the checkout that has the cart programs. It skips the test if
// the probe command fails.
func newProject(t *testing.T, probe ...string) project {
	t.Helper()
	if err := exec.Command(probe[0], probe[1:]...).Run(); err != nil {
		t.Skipf("SKIPPED: %s, because %q failed: %v", t.Name(), probe, err)
	}
	p := project{t: t, dir: t.TempDir()}
	assert.OK(t, os.CopyFS(p.dir, os.DirFS("testdata/cart")))
	return p
}

// run returns the standard output of a command, which must succeed.
func (p project) run(name string, args ...string) string {
	p.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(p.t.Context(), name, args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), p.env...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (p project) wantMergedCart(name string, args ...string) {
	p.t.Helper()
	const want = `{"items":{"apples":3,"bread":1}}`
	if got := p.run(name, args...); got != want {
		p.t.Errorf("got the cart %s, want %s", got, want)
	}
}
