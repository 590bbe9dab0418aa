// Package testcluster runs dynamo nodes as child processes of a test.
//
//	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3)})
//	c.Start()
//	c.WaitReady()
//	c.Node("n3").Kill()
//	c.Put("n1", "default", "key", "value", client.CallOptions{})
//
// All nodes are killed when the test ends. A node that exits unexpectedly fails the test, and a
// failed test prints the nodes' logs.
package testcluster

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
)

// Config describes a cluster. It has up to three replicas with majority quorums.
type Config struct {
	// Binary is the path of the dynamo binary; see Builder.
	Binary string
	// Nodes are the nodes of the cluster, usually created by the function Nodes.
	Nodes []*Node
	// Name is the name of the cluster, "test" by default.
	Name string
	// Partitions is 64 by default.
	Partitions int
	// Dir holds the cluster file, data and logs. The default is a temporary directory.
	Dir string
	// Limits are the entries under "limits" in the cluster file.
	Limits map[string]string
	// DefaultTimeouts keeps the product's request_timeout and resolver_timeout. Otherwise both are
	// 30 seconds, so that requests succeed on a slow machine.
	DefaultTimeouts bool
	// YAML is appended to the cluster file, for example to define keyspaces or tokens.
	YAML string
	// Token and TLS configure the clients. With TLS, they use https.
	Token string
	TLS   *tls.Config
}

// Cluster is a cluster file and its nodes. Its methods fail the test on errors. Methods that take
// a list of node IDs apply to all nodes if the list is empty.
type Cluster struct {
	// Config may be changed; call WriteFile afterwards.
	Config
	// File is the path of the cluster file.
	File string

	t  testing.TB
	mu struct {
		sync.Mutex
		clients map[string]*client.Client // by endpoints
	}
}

// New writes the cluster file. It does not start any node.
func New(t testing.TB, config Config) *Cluster {
	t.Helper()
	c := &Cluster{Config: config, t: t}
	c.mu.clients = map[string]*client.Client{}
	if c.Dir == "" {
		c.Dir = t.TempDir()
	}
	c.File = filepath.Join(c.Dir, "cluster.yaml")
	c.Nodes = nil
	c.Add(config.Nodes...)
	t.Cleanup(c.Close)
	return c
}

// Add adds nodes to the cluster file. It neither starts nor joins them.
func (c *Cluster) Add(nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		n.cluster = c
		n.Binary = cmp.Or(n.Binary, c.Binary)
		n.DataDir = cmp.Or(n.DataDir, filepath.Join(c.Dir, "data", n.ID))
		if n.Command == nil {
			n.Command = exec.Command
		}
	}
	c.Nodes = append(c.Nodes, nodes...)
	c.WriteFile()
}

// WriteFile rewrites the cluster file so that it lists the given nodes.
func (c *Cluster) WriteFile(ids ...string) {
	c.t.Helper()
	nodes := c.selectNodes(ids)
	replicas := min(3, len(nodes))
	var b strings.Builder
	fmt.Fprintf(&b, "cluster: %s\npartitions: %d\n", cmp.Or(c.Name, "test"), cmp.Or(c.Partitions, 64))
	fmt.Fprintf(&b, "replication: {n: %d, r: %d, w: %[2]d}\nnodes:\n", replicas, replicas/2+1)
	for _, n := range nodes {
		fmt.Fprintf(&b, "  - {id: %s, zone: %s, http: %q, peer: %q, gossip: %q, data: %q}\n",
			n.ID, n.Zone, n.HTTP, n.Peer, n.Gossip, n.DataDir)
	}
	limits := map[string]string{}
	if !c.DefaultTimeouts {
		limits["request_timeout"], limits["resolver_timeout"] = "30s", "30s"
	}
	maps.Copy(limits, c.Limits)
	if len(limits) > 0 {
		b.WriteString("limits:\n")
	}
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		fmt.Fprintf(&b, "  %s: %s\n", key, limits[key])
	}
	b.WriteString(c.YAML)
	assert.OK(c.t, os.WriteFile(c.File, []byte(b.String()), 0o600))
}

// EnableTLS runs "dynamo certs" and configures nodes and clients for TLS. Call it before Start. It
// returns the path of the CA's certificate.
func (c *Cluster) EnableTLS() string {
	c.t.Helper()
	dir := filepath.Join(c.Dir, "certs")
	if out, err := exec.Command(c.Binary, "certs", "-f", c.File, dir).CombinedOutput(); err != nil {
		c.t.Fatalf("dynamo certs: %v\n%s", err, out)
	}
	ca := filepath.Join(dir, "ca.pem")
	var err error
	if c.TLS, err = certs.ClientConfig(ca); err != nil {
		c.t.Fatal(err)
	}
	c.YAML += "tls: {dir: certs}\n"
	c.WriteFile()
	return ca
}

// IDs returns the IDs of all nodes.
func (c *Cluster) IDs() []string {
	ids := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		ids[i] = n.ID
	}
	return ids
}

// URLs returns the base URLs of all nodes.
func (c *Cluster) URLs() []string {
	urls := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		urls[i] = n.URL()
	}
	return urls
}

// Node returns the node with the given ID.
func (c *Cluster) Node(id string) *Node {
	c.t.Helper()
	i := slices.Index(c.IDs(), id)
	if i < 0 {
		c.t.Fatalf("the cluster has no node %s", id)
	}
	return c.Nodes[i]
}

func (c *Cluster) selectNodes(ids []string) []*Node {
	c.t.Helper()
	if len(ids) == 0 {
		return c.Nodes
	}
	nodes := make([]*Node, len(ids))
	for i, id := range ids {
		nodes[i] = c.Node(id)
	}
	return nodes
}

// Start starts nodes without waiting for readiness.
func (c *Cluster) Start(ids ...string) {
	c.t.Helper()
	for _, n := range c.selectNodes(ids) {
		assert.OK(c.t, n.Start())
	}
}

// WaitReady waits until nodes are ready.
func (c *Cluster) WaitReady(ids ...string) {
	c.t.Helper()
	for _, n := range c.selectNodes(ids) {
		assert.OK(c.t, n.WaitReady(c.t.Context()))
	}
}

// Stop shuts nodes down gracefully, one at a time. Each must exit with status 0.
func (c *Cluster) Stop(ids ...string) {
	c.t.Helper()
	for _, n := range c.selectNodes(ids) {
		if err := n.Stop(syscall.SIGTERM); err != nil {
			c.t.Fatalf("stop %s: %v", n.ID, err)
		}
	}
}

// Client returns a client with the given nodes as endpoints. Calls with the same nodes share it. It repeats
// no read or plain write, so that a test sees each 503.
func (c *Cluster) Client(ids ...string) *client.Client {
	c.t.Helper()
	var endpoints []string
	for _, n := range c.selectNodes(ids) {
		endpoints = append(endpoints, n.URL())
	}
	cl, err := c.client(endpoints...)
	assert.OK(c.t, err)
	return cl
}

func (c *Cluster) client(endpoints ...string) (_ *client.Client, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := strings.Join(endpoints, " ")
	if c.mu.clients[key] == nil {
		c.mu.clients[key], err = client.New(client.Options{Endpoints: endpoints, Token: c.Token, TLS: c.TLS, FailFast: true})
	}
	return c.mu.clients[key], err
}

// HandOvers returns how often a node has stepped aside as slow, according to the logs.
func (c *Cluster) HandOvers() (count int) {
	for _, n := range c.Nodes {
		if n.Process != nil {
			count += strings.Count(n.Output(), "this node is slow, and hands over its queues")
		}
	}
	return count
}

// Close kills all nodes and reports unexpected exits. It runs when the test ends, and may be
// called earlier.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		n.Kill()
		for _, p := range n.runs {
			if !p.exitExpected.Load() {
				c.t.Errorf("%s exited unexpectedly: %s", n.ID, p.child.State())
			}
		}
	}
	for _, n := range c.Nodes {
		if c.t.Failed() && len(n.runs) > 0 {
			c.t.Logf("log of %s:\n%s", n.ID, n.child.Tail(logTailBytes))
		}
		n.runs = nil
	}
}
