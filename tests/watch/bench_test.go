package watch

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
)

// follow calls onChange for each change through n1. It returns when the watch is ready.
func (c cluster) follow(ctx context.Context, b *testing.B, wg *sync.WaitGroup, prefix string, onChange func(key string)) {
	ready := make(chan error, 2)
	wg.Go(func() {
		for e, err := range c.Client("n1").Watch(ctx, "latest", client.WatchOptions{Prefix: prefix}) {
			if err != nil || e.Type == client.EventReady {
				ready <- err
			} else if e.Type == client.EventChange {
				onChange(e.Key)
			}
		}
	})
	assert.OK(b, <-ready)
}

// BenchmarkEventLatency measures from the start of a PUT through n2 to its response, and to its
// event through n1.
func BenchmarkEventLatency(b *testing.B) {
	c := newCluster(b, 3, nil).start()
	var wg sync.WaitGroup
	b.Cleanup(wg.Wait)
	arrivals := make(chan time.Time, 1)
	seen := map[string]bool{}
	c.follow(b.Context(), b, &wg, "", func(key string) {
		if !seen[key] {
			seen[key] = true
			arrivals <- time.Now()
		}
	})
	var puts, events []time.Duration
	for b.Loop() {
		for range 500 {
			began := time.Now()
			_, err := c.Client("n2").Put(b.Context(), "latest", fmt.Sprint(len(puts)), make([]byte, 100), client.CallOptions{})
			assert.OK(b, err)
			puts = append(puts, time.Since(began))
			events = append(events, (<-arrivals).Sub(began))
		}
	}
	b.ReportMetric(0, "ns/op")
	for name, samples := range map[string][]time.Duration{"put": puts, "event": events} {
		slices.Sort(samples)
		b.ReportMetric(float64(samples[len(samples)/2].Microseconds()), name+"-p50-µs")
		b.ReportMetric(float64(samples[len(samples)*99/100].Microseconds()), name+"-p99-µs")
	}
}

// BenchmarkWatcherCost measures the CPU time of all nodes per PUT without watchers, with one watcher
// of the keyspace, and with 1,000 watchers of distinct prefixes. Every PUT causes one event.
func BenchmarkWatcherCost(b *testing.B) {
	c := newCluster(b, 3, nil).start()
	rounds, cost := 0, map[int][]float64{}
	measure := func(watchers int) {
		rounds++
		cost[watchers] = append(cost[watchers], c.cpuPerPut(b, rounds, watchers))
	}
	c.cpuPerPut(b, 0, 0) // warm-up
	measure(0)
	measure(0)
	for b.Loop() {
		for _, watchers := range []int{1, 1000, 1000, 1} {
			measure(watchers)
		}
	}
	b.ReportMetric(0, "ns/op")
	for watchers, samples := range cost {
		slices.Sort(samples)
		median := (samples[len(samples)/2-1] + samples[len(samples)/2]) / 2
		b.ReportMetric(1e6*median, fmt.Sprintf("cpu-µs/put-%d-watchers", watchers))
	}
}

func (c cluster) cpuPerPut(b *testing.B, round, watchers int) (seconds float64) {
	const puts, clients = 10_000, 32
	var streams, writers sync.WaitGroup
	defer streams.Wait()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var next, events atomic.Int64
	delivered := make(chan struct{})
	for i := range watchers {
		prefix := ""
		if watchers > 1 {
			prefix = fmt.Sprintf("%03d/", i)
		}
		c.follow(ctx, b, &streams, prefix, func(string) {
			if events.Add(1) == puts {
				close(delivered)
			}
		})
	}
	for _, id := range c.IDs() {
		seconds -= c.Metric(id, "process_cpu_seconds_total")
	}
	for range clients {
		cl := c.Client()
		writers.Go(func() {
			for i := next.Add(1); i <= puts && !b.Failed(); i = next.Add(1) {
				if _, err := cl.Put(ctx, "latest", fmt.Sprintf("%03d/%d/%d", i%1000, round, i), make([]byte, 100), client.CallOptions{}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	writers.Wait()
	if watchers > 0 && !b.Failed() {
		<-delivered
	}
	for _, id := range c.IDs() {
		seconds += c.Metric(id, "process_cpu_seconds_total")
	}
	return seconds / puts
}
