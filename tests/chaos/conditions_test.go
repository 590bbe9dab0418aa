package chaos

import (
	"context"
	"time"

	"dynamo/internal/assert"
	"dynamo/sim/linear"
)

// conditions is the workload of package linear on real processes.
type conditions struct {
	*linear.Workload
	r *run
}

// newConditions adds unique names, counters, locks and leases to the storm.
func newConditions(r *run) conditions {
	const clients = 6
	w := linear.New(linear.Options{
		Seed: r.seed, Keyspaces: linear.Keyspaces(), Clients: clients, Think: 200 * time.Millisecond, RetryFor: 10 * time.Second,
		Transport: newTransport(r.t, r.c.Cluster, clients), Hosts: r.c.hosts, Elapsed: r.since,
		Stable:    func() bool { return false }, // Any request may time out on a busy machine.
		Violation: func(promise, key, detail string) { r.violation("%s: %s: %s", promise, key, detail) },
	})
	assert.OK(r.t, w.Setup(r.t.Context()))
	return conditions{w, r}
}

func (c conditions) work(ctx context.Context) { c.Run(ctx) }

func (c conditions) check(ctx context.Context) {
	if c.Stats().Acknowledged == 0 {
		c.r.violation("no conditional write succeeded during the faults")
	}
	c.r.t.Logf("conditional writes: %+v", c.Stats())
	c.Finish(ctx)
}
