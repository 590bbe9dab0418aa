package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/problem"
	"dynamo/tests/testcluster"
)

// A node that is upgraded while others run with --max-format 6 says what to do, and can go back.
func TestUpgradeBesideLowerFormat(t *testing.T) {
	current, previous := builder.Binary(t), previousBinary(t)
	flag := []string{"--max-format", "6"}
	c := startPrevious(t, previous, flag...)
	check := c.prepare("before")
	n1 := c.Node("n1")

	c.Stop("n1")
	n1.Binary = current
	assert.OK(t, n1.Start(flag...))
	if err := n1.Wait(); err == nil || !strings.Contains(n1.Output(), "first restart all nodes of release 0.14 without this flag") {
		t.Fatalf("with the flag: got %v, want an exit that names the step", err)
	}

	// One member with the flag suffices, because the new node would turn the other against it.
	for _, withoutFlag := range []string{"", "n2"} {
		if withoutFlag != "" {
			c.restartIdle(withoutFlag, previous)
		}
		if n1.Running() {
			c.Stop("n1")
		}
		n1.Binary = current
		c.Start("n1")
		c.waitUntilUnready("n1", "does not accept storage format 7", "first run all nodes with release 0.14 and without --max-format")
		if _, err := write(t.Context(), c.Client("n1"), "default", "refused", 1, ""); err == nil {
			t.Error("the unready node has accepted a write")
		}
		for _, id := range []string{"n2", "n3"} {
			c.WaitReady(id)
			_, err := write(t.Context(), c.Client(id), "default", "served", 1, "")
			assert.OK(t, err)
		}
		c.restartIdle("n1", previous, flag...)
	}
	check()

	check = c.prepare("back")
	for _, binary := range []string{previous, current} {
		for _, id := range c.IDs() {
			c.restartIdle(id, binary)
		}
	}
	c.waitForFormat(7, 7)
	check()
}

// The previous release may not have activated format 7 yet.
func TestFirstUpgradedNodeActivatesFormat(t *testing.T) {
	current, previous := builder.Binary(t), previousBinary(t)
	c := startPrevious(t, previous)
	token, err := write(t.Context(), c.Client("n1"), "stock", "early", 1, "")
	assert.OK(t, err)
	c.waitForFormat(3, 7)
	c.restartIdle("n1", current)
	c.waitForFormat(7, 7)
	_, err = write(t.Context(), c.Client("n1"), "stock", "early", 2, token)
	assert.OK(t, err)
	_, err = read(t.Context(), c.Client("n2"), "stock", "early", 2)
	assert.OK(t, err)
	c.prepare("mixed")()

	for i, id := range c.IDs() {
		_, err := c.Client(id).Put(t.Context(), "stock", "seat", fmt.Appendf(nil, `{"count":%d}`, i+1), client.CallOptions{IfNoneMatch: true})
		e, _ := errors.AsType[*client.Error](err)
		if isRefused := e != nil && e.Code == string(problem.PreconditionFailed); (i == 0 && err != nil) || (i > 0 && !isRefused) {
			t.Errorf("creation via %s: got %v, want only the first to succeed", id, err)
		}
	}

	check := c.prepare("downgraded")
	c.Stop("n1")
	n1 := c.Node("n1")
	n1.Binary = previous
	assert.OK(t, n1.Start("--max-format", "6"))
	if err := n1.Wait(); err == nil || !strings.Contains(n1.Output(), "the cluster has activated storage format 7") {
		t.Fatalf("with a lower format: got %v, want an exit that names format 7", err)
	}
	c.restartIdle("n1", previous)
	check()
	_, err = read(t.Context(), c.Client("n1"), "stock", "seat", 1)
	assert.OK(t, err)
	c.wantNoErrorsLogged()
}

// startPrevious starts three nodes with the keyspace "stock".
func startPrevious(t *testing.T, binary string, flags ...string) *cluster {
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3)})}
	for _, n := range c.Nodes {
		assert.OK(t, n.Start(flags...))
	}
	c.WaitReady()
	c.createKeyspace()
	return c
}

// restartIdle is restart for a cluster without load.
func (c *cluster) restartIdle(id, binary string, flags ...string) {
	c.t.Helper()
	n := c.Node(id)
	if n.Running() {
		c.Stop(id)
	}
	n.Binary = binary
	assert.OK(c.t, n.Start(flags...))
	c.WaitReady(id)
	c.waitUntilComplete()
}

// waitUntilUnready waits until /readyz fails with all parts of a reason.
func (c *cluster) waitUntilUnready(id string, reason ...string) {
	c.t.Helper()
	assert.OK(c.t, c.Node(id).Poll(c.t.Context(), func(ctx context.Context) error {
		_, err := c.Client(id).Do(ctx, client.Request{Method: "GET", Path: "/readyz"})
		if err == nil {
			c.t.Fatalf("%s is ready", id)
		}
		for _, part := range reason {
			if !strings.Contains(err.Error(), part) {
				return err
			}
		}
		return nil
	}))
}
