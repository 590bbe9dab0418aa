package clients

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

var runtimesFlag = flag.Bool("runtimes", false, "run the TypeScript client in other runtimes than Node.js; needs the npm registry")

// TestRuntimes runs testdata/runtimes in the real programs, because each has its own implementation of fetch.
func TestRuntimes(t *testing.T) {
	if !*runtimesFlag {
		t.Skip("needs -runtimes: run make clients SCOPE=runtimes")
	}
	endpoint := startCartNode(t)

	t.Run("bun", func(t *testing.T) {
		p := newRuntimeProject(t, endpoint, "bun@1.5.0")
		p.checkScenario("bun", p.run(p.program("bun"), "script.mjs", "bun"))
		p.checkLostResponses("bun", endpoint, p.program("bun"))
	})
	t.Run("deno", func(t *testing.T) {
		p := newRuntimeProject(t, endpoint, "deno@2.9.6")
		p.checkScenario("deno", p.run(p.program("deno"), "run", "--allow-net=127.0.0.1", "script.mjs", "deno"))
		p.checkLostResponses("deno", endpoint, p.program("deno"), "run", "--allow-net=127.0.0.1")
	})
	t.Run("workerd", func(t *testing.T) {
		p := newRuntimeProject(t, endpoint, "workerd@1.20261217.1", "esbuild@0.28.2")
		p.run(p.program("esbuild"), "worker.mjs", "--bundle", "--format=esm", "--outfile=bundle.mjs")
		p.serve("workerd", "serve", "workerd.capnp", "--socket-addr", "http="+p.address)
		// workerd ends the timers and connections of a request with it, and the client must outlive that.
		for _, key := range []string{"workerd-1", "workerd-2"} {
			p.checkScenario(key, p.get("/?key="+key))
		}
	})
	t.Run("next", func(t *testing.T) {
		p := newRuntimeProject(t, endpoint, "next@16.5.3", "react@19.3.1", "react-dom@19.3.1")
		p.run(p.program("next"), "build")
		host, port, err := net.SplitHostPort(p.address)
		assert.OK(t, err)
		p.serve("next", "start", "--hostname", host, "--port", port)
		p.checkScenario("next", p.get("/scenario?key=next"))
		for _, headline := range []string{"first headline", "second headline"} {
			_, err := p.store.Put(t.Context(), "default", "headline", []byte(headline), client.CallOptions{})
			assert.OK(t, err)
			if page := p.get("/"); !strings.Contains(page, headline) {
				t.Errorf("the page lacks %q:\n%s", headline, page)
			}
		}
	})
}

// runtimeProject is a project that has the TypeScript client and one runtime.
type runtimeProject struct {
	project
	store *client.Client
	// address is where the runtime listens, if it is a server.
	address string
}

// sourceMetadata has characters of one to four bytes, and text that a second decoding would change.
func sourceMetadata() client.Metadata {
	return client.Metadata{"ascii": "Ann", "latin": "Zoë", "wide": "東京 🍎", "garbled": "ZoÃ«"}
}

// newRuntimeProject skips the test if npm cannot install the packages.
func newRuntimeProject(t *testing.T, endpoint string, packages ...string) runtimeProject {
	dir := t.TempDir()
	assert.OK(t, os.CopyFS(dir, os.DirFS("testdata/runtimes")))
	install := exec.CommandContext(t.Context(), "npm", "install", "--no-audit", "--no-fund", "--prefix", dir)
	install.Args = append(install.Args, packages...)
	if out, err := install.CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: %s is NOT run, because npm failed to install %v: %v\n%s", t.Name(), packages, err, out)
	}
	store, err := client.New(client.Options{Endpoints: []string{endpoint}})
	assert.OK(t, err)
	_, err = store.Put(t.Context(), "default", "source", []byte("x"), client.CallOptions{Meta: new(sourceMetadata())})
	assert.OK(t, err)

	addresses := ports.Free(t, 2)
	endpoints := fmt.Appendf(nil, "export const endpoint = %q, stoppedEndpoint = %q;\n", endpoint, "http://"+addresses[0])
	assert.OK(t, os.WriteFile(filepath.Join(dir, "endpoints.mjs"), endpoints, 0o644))

	p := project{t: t, dir: dir, env: []string{"NEXT_TELEMETRY_DISABLED=1", "DENO_NO_UPDATE_CHECK=1", "DO_NOT_TRACK=1"}}
	source, err := filepath.Abs("../../client/js")
	assert.OK(t, err)
	p.run("npm", "install", "--no-audit", "--no-fund", "--install-links", source)
	return runtimeProject{project: p, store: store, address: addresses[1]}
}

func (p runtimeProject) program(name string) string {
	return filepath.Join(p.dir, "node_modules", ".bin", name)
}

// serve starts a server, and waits until it accepts connections.
func (p runtimeProject) serve(name string, args ...string) {
	cmd := exec.Command(p.program(name), args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), p.env...)
	server := testcluster.StartProcess(p.t, cmd)
	assert.OK(p.t, server.Poll(p.t.Context(), func(context.Context) error {
		conn, err := net.Dial("tcp", p.address)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}

// get returns a page of the server.
func (p runtimeProject) get(target string) string {
	p.t.Helper()
	resp, err := http.Get("http://" + p.address + target)
	assert.OK(p.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	assert.OK(p.t, err)
	if resp.StatusCode != http.StatusOK {
		p.t.Fatalf("GET %s: %s\n%s", target, resp.Status, body)
	}
	return string(body)
}

// checkLostResponses checks that a write has maybeStored if its node stores it, and goes down before the response.
// A runtime may then resend it unnoticed, and report only that the second connection was refused.
func (p runtimeProject) checkLostResponses(name, endpoint, program string, args ...string) {
	p.t.Helper()
	for _, call := range []string{"put", "update", "apply"} {
		key := name + "-lost-" + call
		_, err := p.store.Put(p.t.Context(), "carts", key, []byte(`{"items":{"apples":1}}`), client.CallOptions{})
		assert.OK(p.t, err)
		result := p.run(program, append(args, "lost-response.mjs", startDyingRelay(p.t, endpoint), call, key)...)
		cart, err := p.store.Get(p.t.Context(), "carts", key, client.CallOptions{})
		assert.OK(p.t, err)
		if !strings.Contains(string(cart.Bytes), `"apples":2`) || !strings.Contains(result, `"maybeStored":true`) {
			p.t.Errorf("%s has stored %s, and failed with %s; want 2 apples, and maybeStored", call, cart.Bytes, result)
		}
	}
}

// startDyingRelay returns the URL of a relay to a node. It stops when the node has responded to the first write.
func startDyingRelay(t *testing.T, endpoint string) string {
	target, err := url.Parse(endpoint)
	assert.OK(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	relay := httptest.NewUnstartedServer(proxy)
	proxy.ModifyResponse = func(resp *http.Response) error {
		if resp.Request.Method != http.MethodGet {
			_ = relay.Listener.Close()
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	relay.Start()
	t.Cleanup(relay.Close)
	return relay.URL
}

// checkScenario checks the result of runScenario. The Go client checks the stored metadata, because a wrong
// encoding and a wrong decoding would cancel each other.
func (p runtimeProject) checkScenario(key, result string) {
	p.t.Helper()
	var got struct {
		Deleted bool
		Apples  []int
		Meta    map[string]string
	}
	assert.OK(p.t, json.Unmarshal([]byte(result), &got))
	if !got.Deleted || !slices.Equal(got.Apples, []int{7, 7, 7}) {
		p.t.Errorf("got %s, want a deleted session, and 7 apples from a read, a batch and a watch", result)
	}
	if want := sourceMetadata(); !maps.Equal(got.Meta, want) {
		p.t.Errorf("the client read the metadata %q, want %q", got.Meta, want)
	}
	cart, err := p.store.Get(p.t.Context(), "carts", key, client.CallOptions{})
	assert.OK(p.t, err)
	if want := sourceMetadata(); !maps.Equal(cart.Meta, want) {
		p.t.Errorf("the client stored the metadata %q, want %q", cart.Meta, want)
	}
}
