package chaos

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/node/sim/oracle"
	"dynamo/tests/testcluster"
)

// orders is the workload of package oracle on real processes.
type orders struct {
	*oracle.Workload
	hosts []string
}

// newOrders creates the keyspace and the workload. Violations fail the test.
func newOrders(t testing.TB, c *testcluster.Cluster, keyspace string, o oracle.Options) orders {
	t.Helper()
	var hosts []string
	for _, n := range c.Nodes {
		hosts = append(hosts, n.HTTP)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: o.Clients}
	if c.TLS != nil {
		// The workload always uses http:// URLs.
		transport.DialContext = (&tls.Dialer{Config: c.TLS}).DialContext
	}
	t.Cleanup(transport.CloseIdleConnections)
	if err := oracle.Setup(t.Context(), transport, hosts, keyspace); err != nil {
		t.Fatal(err)
	}
	o.Mix, o.LateBy, o.RetryFor, o.ContextLifetime = oracle.FullMix(), 30*o.Think, time.Minute, time.Hour
	o.Transport, o.Hosts = transport, func(int) []string { return hosts }
	o.Violation = func(promise, detail string) { t.Errorf("%s: %s", promise, detail) }
	return orders{oracle.New(o), hosts}
}

func (o orders) finish(t testing.TB) {
	o.Finish(t.Context(), o.hosts, 300*time.Millisecond)
	t.Logf("busy key: %+v", o.Stats())
}

// prepareOrders adds a busy key to the storm. Even seeds keep stale writes as siblings.
func (r *run) prepareOrders() {
	keyspace := fmt.Sprintf(`{"ancestors":true,"stale_writes":%q}`, []string{"keep", "refuse"}[r.seed%2])
	r.orders = newOrders(r.t, r.c.Cluster, keyspace, oracle.Options{
		Seed: r.seed, Clients: 16, Think: 100 * time.Millisecond, Elapsed: r.since,
		Healthy: func() bool { return false },
	})
}

// TestBusyKey runs 64 clients without faults, in a keyspace with default options. No request may
// fail, and every read must contain all acknowledged changes.
func TestBusyKey(t *testing.T) {
	const changes = 2000
	c := testcluster.New(t, testcluster.Config{Binary: binaryToTest(t), Nodes: testcluster.Nodes(t, 3)})
	c.Start()
	c.WaitReady()
	began := time.Now()
	o := newOrders(t, c, "{}", oracle.Options{
		Seed: *seedFlag, Clients: 64, Think: 20 * time.Millisecond,
		Elapsed: func() time.Duration { return time.Since(began) },
		Healthy: func() bool { return true },
	})
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { o.Run(ctx) })
	for o.Stats().Changes() < changes && !t.Failed() {
		<-time.After(50 * time.Millisecond)
	}
	stop()
	wg.Wait()
	o.finish(t)
}
