package costs

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

var printsCalls = flag.Bool("calls", false, "print the calls between nodes for each request, on 3, 12 and 30 nodes")

const (
	callPartitions = 256
	// Beside arriving watchers, each node gets putsPerSecond writes and arrivalsPerSecond new watches.
	putsPerSecond, arrivalsPerSecond = 50, 2
)

// TestCalls prints the calls between nodes that each request causes, also after its response.
func TestCalls(t *testing.T) {
	if !*printsCalls {
		t.Skip("needs -calls")
	}
	var names []string
	var rows table
	for _, nodes := range []int{3, 12, 30} {
		names = append(names, fmt.Sprint("first-of-", nodes), fmt.Sprint("any-of-", nodes))
		synctest.Test(t, func(t *testing.T) {
			for i, r := range countCalls(t, nodes) {
				if i == len(rows) {
					rows = append(rows, row{load: r.load})
				}
				rows[i].counts = append(rows[i].counts, r.counts...)
			}
		})
	}
	fmt.Printf("%s", rows.format(names))
}

// countCalls returns two counts for each request: through the first primary of its key, and the mean of all nodes.
func countCalls(t *testing.T, nodes int) (rows table) {
	h := startTripCluster(t, sim.Config(nodes, callPartitions), 0)
	var calls atomic.Int64
	h.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From != r.To {
			calls.Add(1)
		}
		return r.Send()
	})
	count := func(steps func()) float64 {
		wait(0)
		before := calls.Load()
		steps()
		wait(0)
		return float64(calls.Load() - before)
	}

	for _, c := range tripCases() {
		// All nodes after the three primaries make the same calls, so the fourth stands for them.
		byPlace := make([]float64, 4)
		for place := range min(nodes, len(byPlace)) {
			byPlace[place] = c.medianCalls(h, place, count)
		}
		mean := (byPlace[0] + byPlace[1] + byPlace[2] + float64(nodes-3)*byPlace[3]) / float64(nodes)
		rows = append(rows, row{load: c.name, counts: []float64{byPlace[0], mean}})
	}

	watches := newWatches(t, h)
	users := 0
	arrive := func(id string) {
		users++
		watches.open(id, plainKeyspace, userKey(users))
	}
	for _, id := range h.IDs {
		arrive(id)
	}
	wait(time.Second)
	opening := count(func() { arrive("n1") })
	// This count includes the watches' own calls, and the background work of one second.
	puts := putsPerSecond * nodes
	beside := count(func() {
		for i := range puts {
			if interval := putsPerSecond / arrivalsPerSecond; i%interval == 0 {
				arrive(h.IDs[i/interval%nodes])
			}
			writeAtOwner(h, coordinator.WriteRequest{Keyspace: plainKeyspace, Key: userKey(-i)})
			wait(time.Second / time.Duration(puts))
		}
	}) / float64(puts)
	return append(rows, row{load: "watch-open", counts: []float64{opening, opening}}, row{load: "put-beside-arrivals", counts: []float64{beside, beside}})
}

// medianCalls sends the request with three sets of keys, which leaves out a background job that runs beside one of them.
func (c tripCase) medianCalls(h *sim.Harness, place int, count func(func()) float64) float64 {
	var counts []float64
	for range 3 {
		c.name += "+"
		r := c.prepare(h, place)
		counts = append(counts, count(func() { h.Must(c.send(r)) }))
	}
	slices.Sort(counts)
	return counts[1]
}
