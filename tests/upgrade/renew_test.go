package upgrade_test

import (
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// The rules engine of release 0.13 merges without an ancestor that it cannot read. Old nodes run the renewed engine too.
func TestRenewRulesInMixedCluster(t *testing.T) {
	t.Parallel()
	current, previous := builder.Binary(t), releaseBinary(t, release13)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 2)})}
	c.Start()
	c.WaitReady()
	c.waitForMembers("merges can be exact", func(info schema.ClusterInfo) bool { return info.Format.Available >= 3 })
	c.createKeyspace()
	c.uploadRules("n1", "counts")
	const placeholder, unreadable = "/v1/kv/counts/placeholder", "/v1/kv/counts/unreadable"
	for path, base := range map[string]string{placeholder: `null`, unreadable: `[1]`} {
		c.prepareConflict(path, conflict{base, `{"count":2}`, `{"count":3}`, `{"count":3}`})()
	}

	c.upgrade(current, "n1")
	c.waitForResolver("counts")
	c.wantOnAllNodes(placeholder, http.StatusOK, `{"count":3}`)
	hasWarning := func(info schema.ClusterInfo) bool {
		return slices.ContainsFunc(info.Warnings, func(w string) bool { return strings.Contains(w, "dynamo resolver upload counts --renew") })
	}
	c.waitForMembers("the upgraded node warns", func(info schema.ClusterInfo) bool { return info.Node != "n1" || hasWarning(info) })

	renew := exec.CommandContext(t.Context(), current, "resolver", "upload", "counts", "--renew", "--endpoint", c.Node("n1").URL())
	if out, err := renew.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.waitForMembers("the warning has ended", func(info schema.ClusterInfo) bool { return !hasWarning(info) })
	for _, id := range c.IDs() {
		c.await(http.StatusMultipleChoices, id, "GET", unreadable+"?r=all", "")
	}
	c.waitForResolver("counts")
	c.wantOnAllNodes(placeholder, http.StatusOK, `{"count":5}`)
}
