package chaos

import (
	"context"

	"dynamo/client"
	"dynamo/tests/internal/earlycopies"
	"dynamo/tests/testcluster"
)

// earlyCopies is the workload of package earlycopies on real processes.
type earlyCopies struct {
	*earlycopies.Workload
	r *run
}

func newEarlyCopies(r *run) earlyCopies {
	const connections = 8
	create := client.Request{Method: "PUT", Path: client.Path("keyspaces", earlycopies.Plain), Body: []byte(`{"conflict":"lww"}`)}
	testcluster.Eventually(r.t, create.Path, func() error { return r.c.servers[0].client.JSON(r.t.Context(), create, nil) })
	r.createCounters(earlycopies.Sums)
	return earlyCopies{earlycopies.New(newTransport(r.t, r.c.Cluster, connections), r.c.hosts), r}
}

func (c earlyCopies) work(ctx context.Context) { c.Run(ctx, c.r.seed) }

func (c earlyCopies) check(ctx context.Context) {
	summary, err := c.Check(ctx)
	c.r.t.Log(summary)
	if err != nil {
		c.r.violation("early copies: %v", err)
	}
}
