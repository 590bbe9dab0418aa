package bench

import (
	"time"

	"dynamo/cmd/dynamo/internal/latency"
)

// OpResult holds the measurements of one request type. Latencies are in microseconds.
type OpResult struct {
	Op        string  `json:"op"`
	Count     uint64  `json:"count"`
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_micros"`
	P95       float64 `json:"p95_micros"`
	P99       float64 `json:"p99_micros"`
	P999      float64 `json:"p999_micros"`
	Max       float64 `json:"max_micros"`
}

// Result is the output of "dynamo bench".
type Result struct {
	Clients int        `json:"clients"`
	Seconds float64    `json:"seconds"`
	Failed  int        `json:"failed"`
	Error   string     `json:"first_error,omitempty"`
	Ops     []OpResult `json:"ops"`
}

func (l *Workload) summarize(workers []*worker, took time.Duration) Result {
	out := Result{Clients: l.Clients, Seconds: took.Seconds()}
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
	}{{"get", &get}, {l.Writes, &put}, {"all", &all}} {
		out.Ops = append(out.Ops, OpResult{
			Op: x.op, Count: x.N, PerSecond: float64(x.N) / took.Seconds(), Max: micros(x.Max),
			P50: micros(x.Quantile(500)), P95: micros(x.Quantile(950)), P99: micros(x.Quantile(990)), P999: micros(x.Quantile(999)),
		})
	}
	return out
}
