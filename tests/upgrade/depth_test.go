package upgrade_test

import (
	"testing"

	"dynamo/tests/testcluster"
)

// Release 0.9 has a lower default of resolver_call_depth. Where that is too low, it must return no value at all.
func TestDeepMergeInMixedCluster(t *testing.T) {
	if !canBuildEngine() {
		t.Skip(`SKIPPED: the JavaScript engine is missing: run "make js"`)
	}
	t.Parallel()
	current, previous := builder.Binary(t), releaseBinary(t, release09)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: current, Nodes: testcluster.Nodes(t, 2)})}
	c.Node("n2").Binary = previous
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	c.uploadWith(current, releasedResolver{keyspace: "deep", file: "deep.js"})
	c.waitForResolver("deep")

	const path, merged = "/v1/kv/deep/k", `{"votes":1008}`
	checkMerge := c.prepareConflict(path, conflict{`{"votes":1005}`, `{"votes":1006}`, `{"votes":1007}`, merged})
	if resp := c.send("n2", "GET", path+"?r=all", ""); resp.Status != 300 {
		t.Errorf("the old node answers %d %s, want 300", resp.Status, resp.Body)
	}
	if resp := c.send("n1", "GET", path+"?r=all", ""); string(resp.Body) != merged {
		t.Errorf("the new node answers %d %s, want %s", resp.Status, resp.Body, merged)
	}
	c.upgrade(current, "n2")
	c.waitForResolver("deep")
	checkMerge()
}
