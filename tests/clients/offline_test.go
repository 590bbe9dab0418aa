package clients

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// TestOfflineDocument runs the seeded tests of OfflineDocument and OfflineCollection on real nodes.
func TestOfflineDocument(t *testing.T) {
	if *jsFlag == "" {
		t.Skip("needs the TypeScript client: run make clients")
	}
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	// With four nodes, each side of a partition has a sloppy quorum.
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 4),
		Limits: map[string]string{"request_timeout": "2s"},
		Token:  "token-of-the-admin",
		YAML:   "tokens: [{name: admin, token: token-of-the-admin, role: admin}]\n",
	})
	c.Start()
	c.WaitReady()
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.URL())
	}
	control := httptest.NewServer(faultHandler(c))
	defer control.Close()

	cmd := exec.CommandContext(t.Context(), "node", "--test", "test/cluster/offline.test.js")
	cmd.Dir = "../../client/js"
	cmd.Env = append(cmd.Environ(), "DYNAMO_ENDPOINTS="+strings.Join(endpoints, ","), "DYNAMO_CONTROL="+control.URL)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}

// faultHandler serves one request at a time. /kill/I kills the node with the index I, /split/I cuts it and the
// next one off from the others, and /heal undoes all faults.
func faultHandler(c *testcluster.Cluster) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fault, index, _ := strings.Cut(r.URL.Path[1:], "/")
		i, _ := strconv.Atoi(index) // heal has none
		var err error
		switch fault {
		case "kill":
			c.Nodes[i].Kill()
		case "split":
			err = cutOff(r.Context(), c, func(j int) bool { return j == i || j == (i+1)%len(c.Nodes) })
		case "heal":
			for _, n := range c.Nodes {
				if !n.Running() {
					err = errors.Join(err, n.Start(), n.WaitLive(r.Context()))
				}
			}
			err = errors.Join(err, cutOff(r.Context(), c, func(int) bool { return false }))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}

// cutOff makes each running node drop its traffic with the nodes on the other side.
func cutOff(ctx context.Context, c *testcluster.Cluster, side func(index int) bool) error {
	for i, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		others := []string{}
		for j, other := range c.Nodes {
			if side(j) != side(i) {
				others = append(others, other.ID)
			}
		}
		body, err := json.Marshal(map[string][]string{"nodes": others})
		if err != nil {
			return err
		}
		if _, err := c.Client(n.ID).Do(ctx, client.Request{Method: "PUT", Path: "/v1/debug/cut", Body: body}); err != nil {
			return err
		}
	}
	return nil
}
