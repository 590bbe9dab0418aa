package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/latency"
)

// errorPause keeps a failing client from spinning.
const errorPause = 10 * time.Millisecond

// workload holds the options of a benchmark.
type workload struct {
	keyspace   string
	clients    int
	keys       int
	valueBytes int
	reads      float64
	writes     string
	duration   time.Duration
	seed       uint64
	rate       float64
	call       client.CallOptions
	route      bool
	zone       string
}

func (l *workload) check() error {
	for _, rule := range []struct {
		bad     bool
		message string
	}{
		{l.clients < 1 || l.clients > 4096, "--clients must be from 1 to 4096"},
		{l.keys < 1, "--keys must be positive"},
		{l.valueBytes < 0 || l.valueBytes > 16<<20, "--value-bytes must be from 0 to 16777216"},
		{!(l.reads >= 0 && l.reads <= 1), "--reads must be from 0 to 1"},
		{l.writes != writesPut && l.writes != writesOperation && l.writes != writesReadModifyWrite, "--writes must be put, operation or read-modify-write"},
		{l.zone != "" && !l.route, "--zone needs --route"},
		{l.duration <= 0, "--duration must be positive"},
		{!(l.rate >= 0 && l.rate <= 10_000_000), "--rate must be from 0 to 10000000"},
	} {
		if rule.bad {
			return usageError{errors.New(rule.message)}
		}
	}
	return nil
}

func newBench() *cobra.Command {
	var r remote
	var l workload
	c := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a running cluster",
		Long: `By default, each client waits for a response before it sends its next request (closed
loop). With --rate, requests start on a fixed schedule whenever a client is free (open
loop), and latency counts from the scheduled time. Use this to measure overload.

Keys are chosen uniformly. A put sends the last causal context that its client saw for
the key. The benchmark writes, so give it its own keyspace. Progress goes to stderr.
Ctrl-C stops early and prints the results. The exit code is 1 if any request failed.

With --writes operation or read-modify-write, each write adds 1 to {"count":N} and
--value-bytes does not apply. The keyspace needs the merge rule "count: sum". The GET
and the PUT of a read-modify-write are measured together, as one request.

  dynamo bench --clients 32 --duration 30s --reads 0.9
  dynamo bench --keyspace counters --clients 64 --keys 1 --reads 0 --writes operation`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := l.check(); err != nil {
				return err
			}
			cl, err := r.clientWith(client.Options{RouteByKey: l.route, Zone: l.zone, HTTP: &http.Client{Transport: &http.Transport{
				DialContext:         (&net.Dialer{Timeout: networkGrace}).DialContext,
				MaxIdleConnsPerHost: l.clients, MaxConnsPerHost: l.clients,
			}}})
			if err != nil {
				return err
			}
			defer cl.Close()
			if _, err := cl.Keyspace(c.Context(), l.keyspace); err != nil {
				return err
			}
			result := l.run(c.Context(), cl, c.ErrOrStderr())
			return result.print(c, r.output)
		},
	}
	r.register(c)
	f := c.Flags()
	f.StringVar(&l.keyspace, "keyspace", "default", "keyspace to write to")
	f.IntVar(&l.clients, "clients", 16, "number of clients, each with one request at a time")
	f.IntVar(&l.keys, "keys", 10000, "number of different keys")
	f.IntVar(&l.valueBytes, "value-bytes", 100, "size of a value, in bytes")
	f.Float64Var(&l.reads, "reads", 0.5, "share of reads, 0 to 1")
	f.StringVar(&l.writes, "writes", writesPut, "kind of write: put, operation or read-modify-write")
	f.DurationVar(&l.duration, "duration", 10*time.Second, "how long to measure")
	f.Float64Var(&l.rate, "rate", 0, "total requests per second; 0 = closed loop")
	f.Uint64Var(&l.seed, "seed", 1, "random seed for keys and values")
	f.BoolVar(&l.route, "route", false, "send each request to a node that stores its key")
	f.StringVar(&l.zone, "zone", "", "zone whose nodes --route prefers")
	f.StringVar(&l.call.R, "r", "", "replicas that must answer: a number, one, quorum, all or local")
	f.StringVar(&l.call.W, "w", "", "replicas that must have a write on disk: a number, one, quorum, all or local")
	return c
}

// worker is one benchmark client.
type worker struct {
	*workload
	cl       *client.Client
	rng      *rand.Rand
	contexts map[string]string // contexts by key
	value    []byte
	get, put latency.Histogram
	firstErr error // the first failure
	failed   int
	done     *atomic.Int64 // requests completed by all workers
}

// run generates load until the duration has passed or ctx is cancelled. Requests that are in flight
// at the end of the duration still count.
func (l *workload) run(ctx context.Context, cl *client.Client, progress io.Writer) benchResult {
	timed, cancel := context.WithTimeout(ctx, l.duration)
	defer cancel()
	var done atomic.Int64
	workers := make([]*worker, l.clients)
	start := time.Now()
	var wg sync.WaitGroup
	for i := range workers {
		workers[i] = &worker{
			workload: l, cl: cl, rng: rand.New(rand.NewPCG(l.seed, uint64(i))), contexts: make(map[string]string),
			value: make([]byte, l.valueBytes), done: &done,
		}
		wg.Go(func() { workers[i].run(ctx, timed) })
	}
	showBenchProgress(timed, start, &done, progress)
	wg.Wait()
	return l.summarize(workers, time.Since(start))
}

// showBenchProgress updates the progress line until ctx is done.
func showBenchProgress(ctx context.Context, start time.Time, done *atomic.Int64, w io.Writer) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := int64(0); ; {
		select {
		case <-ctx.Done():
			fmt.Fprintln(w)
			return
		case <-tick.C:
			n := done.Load()
			fmt.Fprintf(w, "\r%4.0f s  %9d requests  %7d/s ", time.Since(start).Seconds(), n, n-last)
			last = n
		}
	}
}

// run sends requests until the context timed is done. A request that is in flight at that time
// completes, unless ctx is canceled.
func (w *worker) run(ctx, timed context.Context) {
	due := time.Now()
	interval := time.Duration(0)
	if w.rate > 0 {
		interval = time.Duration(float64(w.clients) / w.rate * float64(time.Second))
		due = due.Add(time.Duration(w.rng.Float64() * float64(interval))) // stagger the clients
	}
	for timed.Err() == nil {
		key := fmt.Sprintf("bench-%08d", w.rng.IntN(w.keys))
		start := time.Now()
		if w.rate > 0 {
			if !wait(timed, due.Sub(start)) {
				return
			}
			start, due = due, due.Add(interval)
		}
		histogram, err := w.request(ctx, key)
		took := time.Since(start)
		if ctx.Err() != nil {
			return // cancelled: neither a success nor a failure
		}
		w.done.Add(1)
		if err == nil {
			histogram.Add(took)
			continue
		}
		w.failed++
		if w.firstErr == nil {
			w.firstErr = err
		}
		if w.rate == 0 {
			wait(timed, errorPause)
		}
	}
}

// wait sleeps for d. It returns false if ctx is done first.
func wait(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// request sends one request and returns the histogram for its latency.
func (w *worker) request(ctx context.Context, key string) (*latency.Histogram, error) {
	ctx, cancel := context.WithTimeout(ctx, maxRequestTime+networkGrace)
	defer cancel()
	o := w.call
	if w.rng.Float64() < w.reads {
		v, err := w.cl.Get(ctx, w.keyspace, key, o)
		if err == nil {
			w.contexts[key] = v.Context
		}
		return &w.get, err
	}
	switch w.writes {
	case writesOperation:
		return &w.put, w.incrementByOperation(ctx, key)
	case writesReadModifyWrite:
		return &w.put, w.incrementByPut(ctx, key)
	}
	for i := range w.value {
		w.value[i] = byte(w.rng.Uint32())
	}
	o.Context = w.contexts[key]
	token, err := w.cl.Put(ctx, w.keyspace, key, w.value, o)
	if err == nil {
		w.contexts[key] = token
	}
	return &w.put, err
}
