package upgrade_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/sim/goclient"
	"dynamo/sim/oracle"
	"dynamo/tests/testcluster"
)

// TestUpgradeEqualsOneMachine edits documents in all ways before, during and after a rolling upgrade.
func TestUpgradeEqualsOneMachine(t *testing.T) {
	current, previous := builder.Binary(t), previousBinary(t)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 3)})}
	c.Start()
	c.WaitReady()
	var hosts []string
	for _, n := range c.Nodes {
		hosts = append(hosts, n.HTTP)
	}
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	assert.OK(t, oracle.Setup(t.Context(), transport, hosts, "{}"))

	var isUpgraded atomic.Bool
	began := time.Now()
	w := oracle.New(oracle.Options{
		Mix:     oracle.Mix{Retries: 0.1, Chained: 0.4, Batches: 0.15, EditedKeys: true},
		Clients: 1, Think: 200 * time.Millisecond, RetryFor: time.Minute, ContextLifetime: time.Hour,
		Transport: transport, Connect: goclient.Connect, HasFormat9: isUpgraded.Load, Now: time.Now,
		Hosts:     func(int) []string { return hosts },
		Healthy:   func() bool { return false }, // The clients also use the node that restarts.
		Elapsed:   func() time.Duration { return time.Since(began) },
		Violation: func(promise, detail string) { t.Errorf("%s: %s", promise, detail) },
	})
	working, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { w.Run(working) })
	stop := func() {
		cancel()
		wg.Wait()
	}
	defer stop()
	edit := func(count int) {
		target := w.Stats().Edits + count
		testcluster.Eventually(t, "the clients make progress", func() error {
			if edits := w.Stats().Edits; edits < target {
				return fmt.Errorf("%d of %d edits", edits, target)
			}
			return nil
		})
	}

	for _, n := range c.Nodes {
		edit(100)
		c.Stop(n.ID)
		n.Binary = current
		assert.OK(t, n.Start())
		c.WaitReady(n.ID)
		c.waitForResolver(oracle.Keyspace)
	}
	c.waitForFormat(schema.LatestFormat, schema.LatestFormat)
	isUpgraded.Store(true)
	edit(300)
	stop()
	w.Finish(t.Context(), hosts, 300*time.Millisecond)
	t.Logf("%+v", w.Stats())
}
