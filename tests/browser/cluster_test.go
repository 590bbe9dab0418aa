package browser

import (
	"net/http"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// cluster is a running cluster with a client for all of its nodes.
type cluster struct {
	*testcluster.Cluster
	client *client.Client
}

// startCluster starts nodes and waits until they are ready. yaml is appended to the cluster file.
func startCluster(t testing.TB, binary string, nodes []*testcluster.Node, yaml string) *cluster {
	t.Helper()
	return startClusterWith(t, testcluster.Config{Binary: binary, Nodes: nodes, YAML: yaml})
}

func startClusterWith(t testing.TB, config testcluster.Config) *cluster {
	t.Helper()
	config.Name = "shop"
	c := testcluster.New(t, config)
	c.Start()
	c.WaitReady()
	return &cluster{c, c.Client()}
}

// restart starts a node that was killed and waits until it is ready.
func restart(t testing.TB, n *testcluster.Node) {
	t.Helper()
	assert.OK(t, n.Start())
	assert.OK(t, n.WaitReady(t.Context()))
}

// waitSynced waits until all nodes have recovered and reach each other.
func (c *cluster) waitSynced(t testing.TB) {
	t.Helper()
	probe := client.Request{Path: "/readyz", Query: map[string][]string{"synced": {"true"}}}
	for _, n := range c.Nodes {
		own := c.Client(n.ID)
		testcluster.Eventually(t, n.ID+" is synced", func() error {
			_, err := own.Do(t.Context(), probe)
			return err
		})
	}
}

// addresses returns the HTTP addresses of the nodes.
func (c *cluster) addresses() (all []string) {
	for _, n := range c.Nodes {
		all = append(all, n.HTTP)
	}
	return all
}

func (c *cluster) put(t testing.TB, keyspace, key, value string, o client.CallOptions) string {
	t.Helper()
	context, err := c.client.Put(t.Context(), keyspace, key, []byte(value), o)
	if err != nil {
		t.Fatalf("write %s/%q: %v", keyspace, key, err)
	}
	return context
}

func (c *cluster) get(t testing.TB, keyspace, key string) client.Value {
	t.Helper()
	v, err := c.client.Get(t.Context(), keyspace, key, client.CallOptions{})
	if err != nil {
		t.Fatalf("read %s/%q: %v", keyspace, key, err)
	}
	return v
}

// createKeyspace creates a keyspace from JSON options.
func (c *cluster) createKeyspace(t testing.TB, name, options string) {
	t.Helper()
	r := client.Request{Method: http.MethodPut, Path: client.Path("keyspaces", name), Body: []byte(options)}
	if err := c.client.JSON(t.Context(), r, nil); err != nil {
		t.Fatalf("create keyspace %s: %v", name, err)
	}
}

// activateResolver activates a built-in resolver.
func (c *cluster) activateResolver(t testing.TB, keyspace, name string) {
	t.Helper()
	r := client.Request{Method: http.MethodPut, Path: client.Path("keyspaces", keyspace, "resolver"), Query: map[string][]string{"builtin": {name}}}
	if err := c.client.JSON(t.Context(), r, nil); err != nil {
		t.Fatalf("activate %s: %v", name, err)
	}
}
