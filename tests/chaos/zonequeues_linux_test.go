package chaos

import (
	"context"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/sim/zoned"
	"dynamo/tests/testcluster"
)

// TestDistancesOfOperations keeps one key busy from three data centres, each with its own queue. With -chaos.distances it does
// so for ten minutes, and then compares the time of an operation with that under w=quorum.
func TestDistancesOfOperations(t *testing.T) {
	t.Parallel()
	periods, length := 2, time.Second
	if *distanceFlag {
		periods, length = 10, time.Minute
	}
	binary := binaryToTest(t)
	network, err := newWAN([]string{"a", "a", "b", "b", "c", "c"}, distances{40, 80}.delay)
	if err != nil {
		t.Skipf("SKIPPED: cannot set up the emulated WAN: %v", err)
	}
	defer network.close()
	c := &cluster{network: network}
	c.populate(t, binary, t.TempDir())
	defer c.Close()
	c.WriteFile(c.IDs()...)
	c.Start(c.IDs()...)
	c.WaitReady(c.IDs()...)

	w := &zoned.Workload{Zones: []*client.Client{c.servers[0].once, c.servers[2].once, c.servers[4].once}, Now: time.Now}
	assert.OK(t, w.Setup(t.Context(), len(c.servers)))
	for _, s := range c.servers {
		assert.OK(t, testcluster.Poll(t.Context(), testcluster.Timeout, func(ctx context.Context) error {
			_, err := s.once.Apply(ctx, zoned.Keyspace, s.ID, []byte(`{"add":{"count":1}}`), client.CallOptions{R: "all", W: "all"})
			return err
		}))
	}
	resolverCalls := func() (sum float64) {
		for _, s := range c.servers {
			calls, err := s.sumMetric(t.Context(), "dynamo_resolver_calls_total", "")
			assert.OK(t, err)
			sum += calls
		}
		return sum
	}
	run := func(quorum string) (callsPerWrite float64) {
		calls, writes := resolverCalls(), w.Writes()
		took, err := w.Run(t.Context(), length, quorum)
		assert.OK(t, err)
		callsPerWrite = (resolverCalls() - calls) / float64(w.Writes()-writes)
		t.Logf("w=%s: %d operations, median %v, p99 %v; %.1f resolver calls for each write",
			quorum, len(took), took[len(took)/2], took[len(took)*99/100], callsPerWrite)
		return callsPerWrite
	}
	var costs []float64
	for range periods {
		costs = append(costs, run("local"))
	}
	assert.OK(t, w.Check(t.Context()))
	if first, last := costs[0], costs[periods-1]; *distanceFlag && last > 1.5*first {
		t.Errorf("the resolver calls for each write have grown from %.1f to %.1f", first, last)
	}
	run("quorum")
	assert.OK(t, w.Check(t.Context()))
}
