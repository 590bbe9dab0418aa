package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

func TestSessions(t *testing.T) {
	if _, err := os.Stat("../node_modules/dynamo-client/dist"); err != nil {
		t.Skip(`SKIPPED: needs Express and the client: run "make js-examples"`)
	}
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 3), YAML: keyspaces(t)})
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.URL())
	}
	c.Start()
	c.WaitReady()
	t.Setenv("DYNAMO_ENDPOINT", strings.Join(endpoints, ","))
	// The test cache tracks only the files that this process reads.
	for _, file := range []string{"app.mjs", "store.mjs", "rules.yaml", "testdata/store.test.mjs"} {
		read(t, file)
	}
	t.Run("shop", testShop)
	t.Run("store", func(t *testing.T) { testStore(t, c) })
}

func read(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	assert.OK(t, err)
	return string(text)
}

// keyspaces returns that section of the example's cluster file, and a keyspace in which no conflict is merged.
func keyspaces(t *testing.T) string {
	resolver, err := filepath.Abs("rules.yaml")
	assert.OK(t, err)
	_, list, _ := strings.Cut(read(t, "cluster.yaml"), "keyspaces:")
	return "keyspaces:" + strings.Replace(list, "rules.yaml", fmt.Sprintf("%q", resolver), 1) + "  - {name: unmerged, conflict: siblings}\n"
}

// testShop runs the commands of the README.
func testShop(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("SKIPPED: needs curl")
	}
	address := ports.Free(t, 1)[0]
	_, port, err := net.SplitHostPort(address)
	assert.OK(t, err)
	t.Setenv("PORT", port)
	t.Setenv("SESSION_SECRET", "test")
	t.Setenv("no_proxy", "127.0.0.1")
	shop := testcluster.StartProcess(t, exec.Command("node", "app.mjs"))
	assert.OK(t, shop.Poll(t.Context(), func(context.Context) error {
		if !strings.Contains(shop.Output(), address) {
			return fmt.Errorf("the shop does not listen on %s", address)
		}
		return nil
	}))
	defer shop.Kill()

	_, commands, _ := strings.Cut(read(t, "README.md"), "```sh")
	commands, _, _ = strings.Cut(commands, "```")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.ReplaceAll(commands, "127.0.0.1:7430", address))
	cmd.Dir = t.TempDir()
	const want = `{"user":"ann","cart":["jam","milk","tea"]}{"user":null,"cart":[]}`
	if out, err := cmd.Output(); err != nil || !strings.HasSuffix(string(out), want) {
		t.Errorf("got %s, %v; want it to end with %s", out, err, want)
	}
}

// testStore runs the tests in Node.js, which ask for their faults over HTTP.
func testStore(t *testing.T, c *testcluster.Cluster) {
	n3 := c.Client("n3")
	cut := func(body string) http.HandlerFunc {
		return func(_ http.ResponseWriter, r *http.Request) {
			request := client.Request{Method: "PUT", Path: "/v1/debug/cut", Body: []byte(body)}
			if err := n3.JSON(r.Context(), request, nil); err != nil {
				t.Error(err)
			}
		}
	}
	faults := http.NewServeMux()
	faults.Handle("/isolate-n3", cut(`{"nodes":["n1","n2"]}`))
	faults.Handle("/heal", cut(`{"nodes":[]}`))
	faults.HandleFunc("/kill-n1", func(http.ResponseWriter, *http.Request) { c.Node("n1").Kill() })
	server := httptest.NewServer(faults)
	defer server.Close()
	t.Setenv("FAULTS", server.URL)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "node", "--test-reporter=spec", "testdata/store.test.mjs").CombinedOutput()
	t.Logf("%s", out)
	assert.OK(t, err)
}
