package upgrade_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// testAdministration runs destructive commands through n1 while the other nodes run release 0.2.
func testAdministration(t *testing.T, current, previous string) {
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 4)})}
	c.Node("n1").Binary = current
	c.Start()
	c.WaitReady()
	c.waitForMembers("all members are reachable", func(info schema.ClusterInfo) bool {
		return !slices.ContainsFunc(info.Members, func(m schema.MemberInfo) bool { return !m.Reachable })
	})
	call := func(via, method, path, body string, answer any) error {
		return c.Client(via).JSON(t.Context(), client.Request{Method: method, Path: "/v1/" + path, Body: []byte(body)}, answer)
	}
	const keys = 20
	for i := range keys {
		_, err := write(t.Context(), c.Client("n2"), "default", fmt.Sprint(i), i+1, "")
		assert.OK(c.t, err)
	}

	// A drop is final, whichever release makes it, and the name starts empty afterwards.
	for _, via := range []string{"n1", "n2", "n1"} {
		assert.OK(c.t, c.putKeyspace(`{}`))
		c.waitForMetadata()
		_, err := read(t.Context(), c.Client("n3"), "stock", "k", 0)
		assert.OK(c.t, err)
		_, err = write(t.Context(), c.Client("n3"), "stock", "k", 1, "")
		assert.OK(c.t, err)
		assert.OK(c.t, call(via, "DELETE", "keyspaces/stock", "", nil))
		c.waitForMetadata()
		var trash schema.Trash
		assert.OK(c.t, call("n1", "GET", "trash", "", &trash))
		if len(trash.Keyspaces) > 0 || !strings.Contains(trash.Disabled, "older release") {
			t.Errorf("after a drop via %s: got %+v, want a disabled, empty trash", via, trash)
		}
		c.wantRefusal(call("n1", "POST", "keyspaces/stock/undelete", "", nil), 404, "not in the trash")
	}

	c.wantRefusal(call("n1", "POST", "cluster/remove", `{"id":"n4"}`, nil), 409, "is running")

	// The leave cannot finish while n4 is down.
	c.Stop("n4")
	assert.OK(c.t, call("n1", "POST", "cluster/leave", `{"id":"n3"}`, nil))
	testcluster.Eventually(t, "the leave begins", func() error {
		var info schema.ClusterInfo
		if err := call("n2", "GET", "cluster", "", &info); err != nil || !info.Moving {
			return fmt.Errorf("not moving: %v", err)
		}
		return nil
	})
	assert.OK(c.t, call("n1", "POST", "cluster/cancel", `{"id":"n3"}`, nil))
	c.Start("n4")
	c.waitForMembers("the leave is undone", func(info schema.ClusterInfo) bool {
		return !info.Moving && !slices.ContainsFunc(info.Members, func(m schema.MemberInfo) bool { return m.Status != "up" || m.Partitions == 0 })
	})

	c.Stop("n4")
	var plan schema.MembershipPlan
	assert.OK(c.t, call("n1", "POST", "cluster/remove", `{"id":"n4"}`, &plan))
	if len(plan.Copies) != 1 || plan.Copies[0].Left != 2 {
		t.Errorf("got %+v, want one keyspace with 2 copies left", plan.Copies)
	}
	for i := range keys {
		_, err := read(t.Context(), c.Client("n3"), "default", fmt.Sprint(i), i+1)
		assert.OK(c.t, err)
	}
}

// waitForMetadata waits until all nodes have the metadata of n1.
func (c *cluster) waitForMetadata() {
	c.t.Helper()
	var digest string
	c.waitForMembers("the metadata is equal", func(info schema.ClusterInfo) bool {
		if info.Node == "n1" {
			digest = info.Digest
		}
		return info.Digest == digest
	})
}

func (c *cluster) wantRefusal(err error, status int, reason string) {
	c.t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status || !strings.Contains(e.Detail, reason) {
		c.t.Fatalf("got %v, want %d with %q", err, status, reason)
	}
}
