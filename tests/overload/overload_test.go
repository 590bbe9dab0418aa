// Package overload measures how a cluster and the Go client recover from a spike. Run it with
// "make bench SCOPE=overload". Start reading at TestOverload.
package overload

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

var (
	spikeFlag  = flag.Duration("overload.spike", 0, "`duration` of the spike, such as 3s")
	factorFlag = flag.Float64("overload.factor", 5, "load during the spike, as a `multiple` of the capacity")
	bytesFlag  = flag.Int("overload.bytes", 32<<10, "`size` of the documents; a larger one lowers the capacity")
	binaryFlag = flag.String("overload.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

const (
	keyspace = "docs"
	keys     = 256
	// capacityClients is the number of calls in progress while the capacity is measured.
	capacityClients = 16
	capacityTime    = 3 * time.Second
	// usualLoad is the share of the capacity that is offered before and after the spike.
	usualLoad   = 0.5
	beforeSpike = 2 * time.Second
	// afterSpike is twice the client's retry timeout, so that it shows an overload that outlasts its retries.
	afterSpike = 20 * time.Second
)

// TestOverload prints the goodput of three nodes before, during and after a spike.
//
// The client shares the machine with the nodes, and could not send five times as many cheap requests as they
// serve. So each call is a small patch of a large document.
func TestOverload(t *testing.T) {
	if *spikeFlag <= 0 {
		t.Skip("run with make bench SCOPE=overload")
	}
	cluster := startCluster(t)
	c := cluster.Client()
	createDocuments(t, c)
	capacity := measureCapacity(t, c)
	spike := period{beforeSpike, beforeSpike + *spikeFlag}
	end := spike.end + afterSpike
	samples := openLoop(t.Context(), c, end, func(at time.Duration) float64 {
		if spike.contains(at) {
			return *factorFlag * capacity
		}
		return usualLoad * capacity
	})

	fmt.Printf("Three nodes and the client share %d cores. Their capacity is %.0f patches a second.\n\n", runtime.NumCPU(), capacity)
	fmt.Println(table(samples, spike, end))
	if took, ok := recoveryTime(samples, period{spike.end, end}); ok {
		fmt.Printf("From %v after the spike, at least 90 %% of the new calls in every second succeeded in time.\n", took)
	} else {
		fmt.Printf("The cluster had not recovered %v after the spike.\n", afterSpike)
	}
	handOvers := cluster.HandOvers()
	fmt.Printf("A node has stepped aside as slow %d times.\n", handOvers)
	if handOvers > 0 {
		t.Error("no node should step aside, because all have the same load")
	}
}

func startCluster(t *testing.T) *testcluster.Cluster {
	binary := *binaryFlag
	if binary == "" {
		builder := &testcluster.Builder{}
		t.Cleanup(builder.Remove)
		binary = builder.Binary(t)
	}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3), DefaultTimeouts: true})
	c.Start()
	c.WaitReady()
	return c
}

// createDocuments creates a keyspace with the resolver builtin:json-merge, and fills it.
func createDocuments(t *testing.T, c *client.Client) {
	_, err := c.CreateKeyspace(t.Context(), keyspace, schema.KeyspaceChange{Ancestors: new(true)})
	assert.OK(t, err)
	testcluster.Eventually(t, "the upload of the resolver", func() error {
		_, err := c.UploadResolver(t.Context(), keyspace, client.Upload{Builtin: "json-merge"})
		return err
	})
	var document strings.Builder
	document.WriteString(`{"n":0`)
	for i := 0; document.Len() < *bytesFlag; i++ {
		fmt.Fprintf(&document, `,"field%05d":%d`, i, i)
	}
	document.WriteString("}")
	for i := range keys {
		_, err := c.Put(t.Context(), keyspace, fmt.Sprint(i), []byte(document.String()), client.CallOptions{ContentType: "application/json"})
		assert.OK(t, err)
	}
}

// patch changes one field of a random document.
func patch(ctx context.Context, c *client.Client) error {
	_, err := c.Patch(ctx, keyspace, fmt.Sprint(rand.N(keys)), fmt.Appendf(nil, `{"n":%d}`, rand.Int32()), client.CallOptions{})
	return err
}

// measureCapacity returns the number of calls per second that the cluster serves in a closed loop.
func measureCapacity(t *testing.T, c *client.Client) float64 {
	var clients sync.WaitGroup
	var calls atomic.Int64
	start := time.Now()
	for range capacityClients {
		clients.Go(func() {
			for time.Since(start) < capacityTime {
				if err := patch(t.Context(), c); err != nil {
					t.Errorf("a call failed before any overload: %v", err)
					return
				}
				calls.Add(1)
			}
		})
	}
	clients.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return float64(calls.Load()) / time.Since(start).Seconds()
}

// openLoop starts calls at a rate per second that depends on the time, whether or not earlier ones have ended.
// It returns when all of them have ended.
func openLoop(ctx context.Context, c *client.Client, end time.Duration, rate func(at time.Duration) float64) []sample {
	var samples []sample
	for due := time.Duration(0); due < end; due += time.Duration(float64(time.Second) / rate(due)) {
		samples = append(samples, sample{due: due})
	}
	var calls sync.WaitGroup
	start := time.Now()
	for i := range samples {
		s := &samples[i]
		<-time.After(s.due - time.Since(start))
		calls.Go(func() {
			s.failed = patch(ctx, c) != nil
			s.latency = time.Since(start) - s.due
		})
	}
	calls.Wait()
	return samples
}
