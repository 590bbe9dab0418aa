package main

import (
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/latency"
)

// opResult holds the measurements of one request type. Latencies are in microseconds.
type opResult struct {
	Op        string  `json:"op"`
	Count     uint64  `json:"count"`
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_micros"`
	P95       float64 `json:"p95_micros"`
	P99       float64 `json:"p99_micros"`
	P999      float64 `json:"p999_micros"`
	Max       float64 `json:"max_micros"`
}

// benchResult is the output of "dynamo bench".
type benchResult struct {
	Clients int        `json:"clients"`
	Seconds float64    `json:"seconds"`
	Failed  int        `json:"failed"`
	Error   string     `json:"first_error,omitempty"`
	Ops     []opResult `json:"ops"`
}

func (l *workload) summarize(workers []*worker, took time.Duration) benchResult {
	out := benchResult{Clients: l.clients, Seconds: took.Seconds()}
	var get, put, all latency.Histogram
	for _, w := range workers {
		get.Merge(&w.get)
		put.Merge(&w.put)
		out.Failed += w.failed
		if out.Error == "" && w.firstErr != nil {
			out.Error = w.firstErr.Error()
		}
	}
	all.Merge(&get)
	all.Merge(&put)
	micros := func(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
	for _, x := range []struct {
		op string
		*latency.Histogram
	}{{"get", &get}, {l.writes, &put}, {"all", &all}} {
		out.Ops = append(out.Ops, opResult{
			Op: x.op, Count: x.N, PerSecond: float64(x.N) / took.Seconds(), Max: micros(x.Max),
			P50: micros(x.Quantile(500)), P95: micros(x.Quantile(950)), P99: micros(x.Quantile(990)), P999: micros(x.Quantile(999)),
		})
	}
	return out
}

// print writes the result. It returns an error if any request failed.
func (b benchResult) print(c *cobra.Command, o output) error {
	if o == outputJSON {
		if err := printJSON(c, b); err != nil {
			return err
		}
	} else {
		fmt.Fprintf(c.OutOrStdout(), "%d clients, %.1f s, latencies in ms\n\n", b.Clients, b.Seconds)
		w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 3, ' ', tabwriter.AlignRight)
		fmt.Fprintln(w, "OP\tCOUNT\tPER SECOND\tP50\tP95\tP99\tP99.9\tMAX\t")
		for _, x := range b.Ops {
			fmt.Fprintf(w, "%s\t%d\t%.0f\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\t\n", x.Op, x.Count, x.PerSecond, x.P50/1e3, x.P95/1e3, x.P99/1e3, x.P999/1e3, x.Max/1e3)
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	if b.Failed > 0 {
		return fmt.Errorf("%d requests failed; first error: %s", b.Failed, b.Error)
	}
	return nil
}
