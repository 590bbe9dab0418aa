package clients

import (
	"os/exec"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// TestYjsProvider runs the provider's tests, which are written in JavaScript, on real nodes.
func TestYjsProvider(t *testing.T) {
	if *jsFlag == "" {
		t.Skip("needs the TypeScript client: run make clients")
	}
	testYjsProvider(t, "../../client/js")
}

// testYjsProvider runs the tests in an npm project, with the versions of the client and of Yjs that it has.
func testYjsProvider(t *testing.T, dir string) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 3),
		Token: "token-of-the-writer",
		YAML: `
keyspaces:
  - {name: docs, conflict: resolver, resolver: "builtin:yjs", ancestors: true}
  - {name: cursors, conflict: lww}
  - {name: plain}
tokens:
  - {name: writer, token: token-of-the-writer, role: write}
  - {name: viewer, token: token-of-the-viewer, role: read}
`,
	})
	c.Start()
	c.WaitReady()
	var endpoints []string
	for _, id := range c.IDs() {
		testcluster.Eventually(t, id+" to accept operations", func() error {
			_, err := c.Client(id).Do(t.Context(), client.Request{Method: "POST", Path: "/v1/kv/docs/empty", Body: []byte{0, 0}})
			return err
		})
		endpoints = append(endpoints, c.Node(id).URL())
	}
	cmd := exec.CommandContext(t.Context(), "node", "--test", "test/cluster/yjs.test.js", "test/cluster/awareness.test.js")
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "DYNAMO_ENDPOINTS="+strings.Join(endpoints, ","))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
