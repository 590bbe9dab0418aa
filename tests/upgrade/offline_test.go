package upgrade_test

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestOfflineUpgrade runs the offline documents and collections of the TypeScript client through a rolling upgrade.
// The script asks for each restart with a request for the node's ID.
func TestOfflineUpgrade(t *testing.T) {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("needs npm")
	}
	current, previous := builder.Binary(t), previousBinary(t)
	if out, err := exec.CommandContext(t.Context(), "make", "-C", "../..", "js-client").CombinedOutput(); err != nil {
		t.Fatalf("failed to build the TypeScript client: %v\n%s", err, out)
	}
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 4)})}
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.URL())
	}

	// The restarts run on the test's goroutine, because they may fail the test.
	requests, restarted := make(chan string), make(chan struct{})
	control := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case requests <- r.URL.Path[1:]:
		case <-t.Context().Done():
		}
		select {
		case <-restarted:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(control.Close)

	cmd := exec.CommandContext(t.Context(), "node", "test/cluster/offline-upgrade.test.js")
	cmd.Dir = "../../client/js"
	cmd.Env = append(cmd.Environ(), "DYNAMO_ENDPOINTS="+strings.Join(endpoints, ","), "DYNAMO_CONTROL="+control.URL)
	var out []byte
	ended := make(chan error, 1)
	go func() {
		var err error
		out, err = cmd.CombinedOutput()
		ended <- err
	}()
	for {
		select {
		case id := <-requests:
			c.Stop(id)
			c.Node(id).Binary = current
			assert.OK(t, c.Node(id).Start())
			c.WaitReady(id)
			c.waitUntilComplete()
			restarted <- struct{}{}
		case err := <-ended:
			t.Logf("%s", out)
			assert.OK(t, err)
			return
		}
	}
}
