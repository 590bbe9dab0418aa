//go:build unix

package security

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// A routing client with TLS and a token for one keyspace finds all nodes through n1. No increment
// fails, is lost or counts twice while n1 is killed and restarted, and n2 is paused.
func TestRoutingClient(t *testing.T) {
	t.Run("4 callers", func(t *testing.T) { testRoutingClient(t, 4, false) })
	t.Run("64 callers", func(t *testing.T) { testRoutingClient(t, 64, true) })
}

func testRoutingClient(t *testing.T, writers int, mustCoalesce bool) {
	c := newCluster(t, 5, `
secret: a-secret-of-the-cluster-under-test
tokens: [{name: shop, token: shop-token, role: write, keyspaces: [counters]}, {name: metrics, token: metrics-token, role: read}]
keyspaces: [{name: counters, conflict: lww}]
`)
	c.Token = "metrics-token"
	c.EnableTLS()
	c.Start()
	c.WaitReady()
	cl, err := client.New(client.Options{
		Endpoints: []string{c.Node("n1").URL()}, Token: "shop-token", TLS: c.TLS, RouteByKey: true, FailFast: true, RetryTimeout: testcluster.Timeout,
	})
	assert.OK(c.t, err)
	defer cl.Close()

	const keys = 64
	var (
		wg     sync.WaitGroup
		stop   atomic.Bool
		total  atomic.Int64
		counts [keys]int
	)
	defer wg.Wait()
	defer stop.Store(true)
	increment := func(i int) error {
		_, err := cl.Update(t.Context(), "counters", strconv.Itoa(i), func(v client.Value) ([]byte, error) {
			return append(v.Bytes, '+'), nil
		})
		return err
	}
	for first := range writers {
		wg.Go(func() {
			pace := time.Tick(10 * time.Millisecond)
			for i := first; !stop.Load(); i = (i + writers) % keys {
				if err := increment(i); err != nil {
					t.Errorf("key %d: %v", i, err)
					return
				}
				counts[i]++
				total.Add(1)
				<-pace
			}
		})
	}
	waitForRoutes := func(nodes int) {
		t.Helper()
		goal := total.Load() + 2*keys
		testcluster.Eventually(t, "route to the running nodes", func() error {
			used := map[string]bool{}
			for i := range keys {
				v, err := cl.Get(t.Context(), "counters", strconv.Itoa(i), client.CallOptions{})
				assert.OK(c.t, err)
				used[v.Node] = true
			}
			if len(used) != nodes || total.Load() < goal {
				return fmt.Errorf("reads went to %v, after %d of %d increments", used, total.Load(), goal)
			}
			return nil
		})
		if mustCoalesce {
			c.AwaitCoalescing("n3")
		}
	}
	waitForRoutes(5)
	c.Node("n1").Kill()
	waitForRoutes(4)
	c.Start("n1")
	waitForRoutes(5)
	assert.OK(c.t, c.Node("n2").Pause())
	waitForRoutes(4)
	assert.OK(c.t, c.Node("n2").Signal(syscall.SIGCONT))

	stop.Store(true)
	wg.Wait()
	for i, want := range counts {
		if v, err := cl.Get(t.Context(), "counters", strconv.Itoa(i), client.CallOptions{R: "all"}); err != nil || len(v.Bytes) != want {
			t.Errorf("key %d: got %d increments, %v; want %d", i, len(v.Bytes), err, want)
		}
	}
	t.Logf("%d increments", total.Load())
}
