package chaos

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/sim/goclient"
	"dynamo/sim/oracle"
	"dynamo/tests/testcluster"
)

// orders is the workload of package oracle on real processes.
type orders struct {
	*oracle.Workload
	t     testing.TB
	hosts func() []string
}

// newTransport returns a transport for the workloads that the simulator shares. They always use
// http:// URLs.
func newTransport(t testing.TB, c *testcluster.Cluster, clients int) *http.Transport {
	transport := &http.Transport{MaxIdleConnsPerHost: clients}
	if c.TLS != nil {
		transport.DialContext = (&tls.Dialer{Config: c.TLS}).DialContext
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// newOrders creates the keyspace and the workload. hosts returns the HTTP addresses of the members.
func newOrders(t testing.TB, c *testcluster.Cluster, hosts func() []string, keyspace string, o oracle.Options) orders {
	t.Helper()
	transport := newTransport(t, c, o.Clients)
	assert.OK(t, oracle.Setup(t.Context(), transport, hosts(), keyspace))
	o.Mix, o.LateBy, o.RetryFor, o.ContextLifetime = oracle.FullMix(), 30*o.Think, contextLifetime/2, contextLifetime-time.Second
	o.Transport, o.Hosts = transport, func(int) []string { return hosts() }
	o.Jobs, o.Connect, o.Now = true, goclient.Connect, time.Now
	workload := oracle.New(o)
	assert.OK(t, workload.Prepare(t.Context()))
	return orders{workload, t, hosts}
}

func (o orders) work(ctx context.Context) { o.Run(ctx) }

func (o orders) check(ctx context.Context) {
	o.Finish(ctx, o.hosts(), 300*time.Millisecond)
	o.t.Logf("busy key: %+v", o.Stats())
}

// newBusyKey adds a busy key and old keys to the storm. Even seeds keep stale writes as siblings.
func newBusyKey(r *run) orders {
	keyspace := fmt.Sprintf(`{"ancestors":true,"stale_writes":%q}`, []string{"keep", "refuse"}[r.seed%2])
	r.keyspaces, r.watched = append(r.keyspaces, oracle.Keyspace), append(r.watched, oracle.Keyspace)
	o := newOrders(r.t, r.c.Cluster, r.c.hosts, keyspace, oracle.Options{
		Seed: r.seed, Clients: 16, Think: 100 * time.Millisecond, TTL: 8 * time.Second, Elapsed: r.since, PaddingBytes: 8 << 10,
		Healthy:   func() bool { return false },
		Violation: func(promise, detail string) { r.violation("%s: %s", promise, detail) },
	})
	r.ageKeys(o.Workload)
	return o
}

// TestBusyKey runs 64 clients without faults, in a keyspace with default options. No request may
// fail, and every read must contain all acknowledged changes.
func TestBusyKey(t *testing.T) {
	const changes = 2000
	c := testcluster.New(t, testcluster.Config{Binary: binaryToTest(t), Nodes: testcluster.Nodes(t, 3)})
	c.Start()
	c.WaitReady()
	began := time.Now()
	hosts := []string{c.Nodes[0].HTTP, c.Nodes[1].HTTP, c.Nodes[2].HTTP}
	o := newOrders(t, c, func() []string { return hosts }, "{}", oracle.Options{
		Seed: *seedFlag, Clients: 64, Think: 20 * time.Millisecond,
		Elapsed:   func() time.Duration { return time.Since(began) },
		Healthy:   func() bool { return true },
		Violation: func(promise, detail string) { t.Errorf("%s: %s", promise, detail) },
	})
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { o.Run(ctx) })
	for o.Stats().Changes() < changes && !t.Failed() {
		<-time.After(50 * time.Millisecond)
	}
	stop()
	wg.Wait()
	o.check(t.Context())
}
