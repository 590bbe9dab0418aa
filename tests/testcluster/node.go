package testcluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"dynamo/client"
	"dynamo/tests/ports"
)

// Node is one node of a Cluster, running or not. Its methods return errors, so they can be called
// outside the test's goroutine. Start must not run concurrently with other uses of the process.
type Node struct {
	// Process is the current or most recent process, and nil before the first Start.
	*Process

	ID, Zone string
	// HTTP, Peer and Gossip are host:port addresses.
	HTTP, Peer, Gossip string
	// DataDir defaults to a subdirectory of Config.Dir.
	DataDir string
	// Binary defaults to Config.Binary. Change it before a restart to upgrade the node.
	Binary string
	// Command defaults to exec.Command. Set it to run the node in a namespace or under ulimit.
	Command func(name string, args ...string) *exec.Cmd

	cluster *Cluster
	runs    []*Process
}

// Nodes returns nodes n1, n2, ... in zones z1, z2, ... on free loopback ports.
func Nodes(t testing.TB, count int) []*Node {
	t.Helper()
	free := ports.Free(t, 3*count)
	nodes := make([]*Node, count)
	for i := range nodes {
		nodes[i] = &Node{
			ID: fmt.Sprint("n", i+1), Zone: fmt.Sprint("z", i+1),
			HTTP: free[3*i], Peer: free[3*i+1], Gossip: free[3*i+2],
		}
	}
	return nodes
}

// URL returns the base URL of the node's HTTP API.
func (n *Node) URL() string {
	if n.cluster != nil && n.cluster.TLS != nil {
		return "https://" + n.HTTP
	}
	return "http://" + n.HTTP
}

// Start runs "dynamo serve" with fault injection and the given flags. It does not wait for
// readiness.
func (n *Node) Start(flags ...string) error {
	if n.Running() {
		return fmt.Errorf("%s is already running", n.ID)
	}
	args := append([]string{"serve", "-f", n.cluster.File, "--node", n.ID, "--fault-injection"}, flags...)
	p, err := startProcess(n.Command(n.Binary, args...), filepath.Join(n.cluster.Dir, n.ID+".log"))
	if err != nil {
		return err
	}
	n.Process, n.runs = p, append(n.runs, p)
	return nil
}

// WaitLive waits until /healthz succeeds, which does not require membership in the cluster.
func (n *Node) WaitLive(ctx context.Context) error { return n.waitFor(ctx, "/healthz") }

// WaitReady waits until /readyz succeeds.
func (n *Node) WaitReady(ctx context.Context) error { return n.waitFor(ctx, "/readyz") }

func (n *Node) waitFor(ctx context.Context, path string) error {
	if n.Process == nil {
		return fmt.Errorf("%s has not been started", n.ID)
	}
	c, err := n.cluster.client(n.URL())
	if err != nil {
		return err
	}
	err = n.Poll(ctx, func(ctx context.Context) error {
		_, err := c.Do(ctx, client.Request{Method: "GET", Path: path})
		return err
	})
	if err != nil {
		return fmt.Errorf("wait for %s of %s: %w", path, n.ID, err)
	}
	return nil
}
