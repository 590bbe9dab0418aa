package chaos

import (
	"context"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/sim/goclient"
	"dynamo/tests/testcluster"
)

const copyConnections = 8

// earlyCopies runs goclient.Counters on real processes.
type earlyCopies struct {
	*goclient.Counters
	r *run
}

func newEarlyCopies(r *run) earlyCopies {
	create := client.Request{Method: "PUT", Path: client.Path("keyspaces", goclient.Plain), Body: []byte(`{"conflict":"lww"}`)}
	testcluster.Eventually(r.t, create.Path, func() error { return r.c.servers[0].client.JSON(r.t.Context(), create, nil) })
	r.createCounters(goclient.Sums)
	return earlyCopies{goclient.NewCounters(newTransport(r.t, r.c.Cluster, copyConnections), r.c.hosts), r}
}

func (c earlyCopies) work(ctx context.Context) { c.Run(ctx, c.r.seed) }

func (c earlyCopies) check(ctx context.Context) {
	summary, err := c.Check(ctx)
	c.r.t.Log(summary)
	if err != nil {
		c.r.violation("early copies: %v", err)
	}
}

// TestEarlyCopiesThroughKills kills each node in turn. A short storm on a busy machine may skip its kills.
// The clients of Counters have a transport of their own, so only the 64 callers coalesce.
func TestEarlyCopiesThroughKills(t *testing.T) {
	c := testcluster.New(t, testcluster.Config{Binary: binaryToTest(t), Nodes: testcluster.Nodes(t, 3)})
	c.Start()
	c.WaitReady()
	admin := c.Client("n1")
	_, err := admin.CreateKeyspace(t.Context(), goclient.Plain, schema.KeyspaceChange{Conflict: new("lww")})
	assert.OK(t, err)
	_, err = admin.CreateKeyspace(t.Context(), goclient.Sums, schema.KeyspaceChange{Ancestors: new(true)})
	assert.OK(t, err)
	_, err = admin.UploadResolver(t.Context(), goclient.Sums, client.Upload{Rules: []byte("n: sum")})
	assert.OK(t, err)

	hosts := []string{c.Nodes[0].HTTP, c.Nodes[1].HTTP, c.Nodes[2].HTTP}
	workload := goclient.NewCounters(newTransport(t, c, copyConnections), func() []string { return hosts })
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { workload.Run(ctx, *seedFlag) })
	callers := c.StartCallers("callers", c.URLs()...)
	for _, n := range c.Nodes {
		<-time.After(2 * time.Second)
		c.AwaitCoalescing(n.ID)
		n.Kill()
		<-time.After(time.Second)
		c.Start(n.ID)
		c.WaitReady(n.ID)
	}
	callers.Check()
	stop()
	wg.Wait()
	testcluster.Eventually(t, "exact counters", func() error {
		summary, err := workload.Check(t.Context())
		t.Log(summary)
		return err
	})
}
