package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// plainHost is a name of the loopback address whose pages are no secure context.
const plainHost = "app.test"

// installLibraries builds the TypeScript client, and installs the libraries of package.json.
func installLibraries(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("the TypeScript client needs npm")
	}
	runIn(t, root, "make", "js-client", "tests/browser/node_modules/.package-lock.json")
}

// runIn runs a command in dir, where it finds the libraries of package.json, and returns its output.
func runIn(t testing.TB, dir, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "NODE_PATH="+absolute(t, "node_modules"))
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func absolute(t testing.TB, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	assert.OK(t, err)
	return path
}

// bundle runs esbuild in dir, with the client of this checkout.
func bundle(t testing.TB, dir string, args ...string) {
	t.Helper()
	dist := absolute(t, root+"/client/js/dist")
	runIn(t, dir, absolute(t, "node_modules/.bin/esbuild"), append(args,
		"--alias:dynamo-client="+dist+"/index.js", "--alias:dynamo-client/offline="+dist+"/offline.js")...)
}

const siteRules = "title: latest\nnote: latest\ncount: sum\nitems: list by id\n"

// site serves an empty page with the globals of testdata/offline/page.mjs, and runs a cluster that accepts its
// requests. The keyspace docs has merge rules.
type site struct {
	*cluster
	url, plainURL string
	browser       context.Context
}

func startSite(t testing.TB, nodes int) *site {
	t.Helper()
	return startSiteWith(t, testcluster.Config{Nodes: testcluster.Nodes(t, nodes)})
}

func startSiteWith(t testing.TB, config testcluster.Config) *site {
	t.Helper()
	binary, dir := binaryToTest(t), t.TempDir()
	installLibraries(t)
	bundle(t, "testdata/offline", "page.mjs", "vue.mjs", "pouchdb.mjs", "workbox.mjs", "--bundle", "--format=esm", "--outdir="+dir,
		`--define:process.env.NODE_ENV="production"`, "--define:global=globalThis")
	const page = `<!doctype html><link rel="icon" href="data:,"><main></main><script type="module" src="page.js"></script>`
	assert.OK(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte(page), 0o600))
	rules := filepath.Join(dir, "rules.yaml")
	assert.OK(t, os.WriteFile(rules, []byte(siteRules), 0o600))
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(server.Close)

	s := &site{url: server.URL, plainURL: strings.Replace(server.URL, "127.0.0.1", plainHost, 1)}
	config.Binary = binary
	config.YAML += fmt.Sprintf("cors_origins: [%q, %q]\nkeyspaces: [{name: docs, resolver: %q, strict: true}]\n", s.url, s.plainURL, rules)
	s.cluster = startClusterWith(t, config)
	s.browser = startBrowser(t, *chromiumFlag)
	return s
}

// connect gives the page of a tab a client that reaches the nodes through the cables.
func connect(p *tab, cables ...*cable) *tab {
	p.t.Helper()
	var endpoints []string
	for _, c := range cables {
		endpoints = append(endpoints, c.URL)
	}
	p.waitForValue(`() => typeof connect`, "function")
	call[bool](p, `(endpoints) => Boolean(connect(endpoints))`, endpoints)
	return p
}

// patch changes a document as another client, and creates it if necessary.
func (s *site) patch(t testing.TB, key, patch string) {
	t.Helper()
	testcluster.Eventually(t, "a patch of "+key, func() error {
		_, err := s.client.Patch(t.Context(), "docs", key, []byte(patch), client.CallOptions{})
		return err
	})
}

// document is a value of the keyspace docs.
type document struct {
	Title string
	Count int
	Items []struct{ ID string }
}

// stored returns a document from the store, or nil if the key has no value.
func (s *site) stored(t testing.TB, key string) (d *document) {
	t.Helper()
	if v := s.get(t, "docs", key); v.Found {
		assert.OK(t, json.Unmarshal(v.Bytes, &d))
	}
	return d
}

// cable is the network between a device and a node.
type cable struct {
	*httptest.Server
	isCut atomic.Bool
	// requests counts all but preflights, and bytes the bodies of their responses.
	requests, bytes atomic.Int64
}

func newCable(t testing.TB, address string) *cable {
	c := &cable{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.isCut.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.Method != http.MethodOptions {
			c.requests.Add(1)
		}
		proxy.ServeHTTP(countingWriter{w, &c.bytes}, r)
	}))
	t.Cleanup(func() {
		c.setCut(true) // Close waits for open watches
		c.Close()
	})
	return c
}

func (c *cable) setCut(isCut bool) {
	c.isCut.Store(isCut)
	if isCut {
		c.CloseClientConnections()
	}
}

type countingWriter struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

func (w countingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// call returns the result of a JavaScript function in a tab.
func call[T any](p *tab, function string, args ...any) T {
	p.t.Helper()
	result, err := evalJS[T](p, function, args...)
	assert.OK(p.t, err)
	return result
}

func runInTab(p *tab, statements string) {
	p.t.Helper()
	call[bool](p, "async () => { "+statements+"; return true; }")
}
