package simulated

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster/peer"
	"dynamo/node/schema"
	"dynamo/sim/goclient"
)

func TestEarlyCopiesCountOnce(t *testing.T) {
	first := testenv.FirstSeed(t)
	for seed := first; seed < first+testenv.Size[uint64](1, 6); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			nodes := []string{"n1", "n2", "n3", "n4", "n5"}[:5-seed%2*2]
			withQuotas(t, len(nodes), func(q quotas) { stormWithCopies(q, nodes, seed) })
		})
	}
}

func stormWithCopies(q quotas, nodes []string, seed uint64) {
	ctx, admin := q.t.Context(), q.via("n1")
	q.MustDo(admin.CreateKeyspace(ctx, goclient.Plain, schema.KeyspaceChange{Conflict: new("lww")}))
	q.MustDo(admin.CreateKeyspace(ctx, goclient.Sums, schema.KeyspaceChange{Ancestors: new(true)}))
	q.MustDo(admin.UploadResolver(ctx, goclient.Sums, client.Upload{Rules: []byte("n: sum")}))

	workload := goclient.NewCounters(q.Cluster, func() []string { return nodes })
	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { workload.Run(working, seed) })
	random := rand.New(rand.NewPCG(seed, 0))
	for round := range testenv.Size(2, 8) {
		q.Slow(peer.Faults{MaxDelay: 10 * time.Millisecond}, nodes...)
		q.Wait(2 * time.Second)
		i := random.IntN(len(nodes))
		length := time.Duration(random.Int64N(int64(5 * time.Second)))
		if round%2 == 0 {
			q.Crash(nodes[i], 0)
			q.Wait(length)
			q.Start(nodes[i])
		} else {
			q.Cut(nodes[i:i+1], slices.Concat(nodes[:i], nodes[i+1:]))
			q.Wait(length)
			q.Heal()
		}
	}
	stop()
	wg.Wait()
	q.Converge()
	summary, err := workload.Check(ctx)
	q.t.Log(summary)
	assert.OK(q.t, err)
}
