package measure

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// metric names one figure, with its unit last. The names are those of the JSON output.
type metric string

const (
	opsPerSecond   metric = "ops_per_second"
	getsPerSecond  metric = "gets_per_second"
	cpuPerOp       metric = "server_cpu_us_per_op"
	cpuPerGet      metric = "server_cpu_us_per_get"
	cpuPerPut      metric = "server_cpu_us_per_put"
	clientCPUPerOp metric = "client_cpu_us_per_op"
	readP50        metric = "read_p50_us"
	readP99        metric = "read_p99_us"
	readP999       metric = "read_p999_us"
	writeP50       metric = "write_p50_us"
	writeP99       metric = "write_p99_us"
	writeP999      metric = "write_p999_us"
	writeTail      metric = "write_p999_to_p50"
	peakMemory     metric = "server_peak_memory_mib"
	failedRequests metric = "failed_requests"
	attemptsPerOp  metric = "attempts_per_op"
	mergedPercent  metric = "merged_reads_percent"
	settleSeconds  metric = "settle_seconds"
	checkpoints    metric = "checkpoints"
	loadSeconds    metric = "load_seconds"

	backgroundPercent metric = "server_cpu_between_turns_percent"
	othersCores       metric = "other_stores_cores_during_turns"

	saturatedPutsPerSecond metric = "saturated_puts_per_second"
	offeredPutsPerSecond   metric = "offered_puts_per_second"

	singleKeysPerSecond metric = "single_keys_per_second"
	batchKeysPerSecond  metric = "batch_keys_per_second"
	batchToSingle       metric = "batch_to_single"
	cpuPerBatchKey      metric = "server_cpu_us_per_batch_key"

	plainOpsPerSecond metric = "plain_ops_per_second"
	plainCPUPerOp     metric = "plain_server_cpu_us_per_op"
	cpuToPlain        metric = "server_cpu_to_plain"
	cpuToUpdate       metric = "server_cpu_to_update"
)

// figures holds a store's measurements from one round, or their medians over several rounds.
type figures map[metric]float64

// median is the middle value, or the mean of the middle two.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}

// series returns the values of each metric. It ignores failed (nil) rounds.
func series(rounds []figures) map[metric][]float64 {
	values := map[metric][]float64{}
	for _, round := range rounds {
		for m, v := range round {
			values[m] = append(values[m], v)
		}
	}
	return values
}

func medians(rounds []figures) figures {
	result := figures{}
	for m, v := range series(rounds) {
		result[m] = median(v)
	}
	return result
}

// spread is the range of a figure over the rounds.
type spread struct {
	Min float64 `json:"min"`
	Max float64 `json:"max"`
}

func spreads(rounds []figures) map[metric]spread {
	result := map[metric]spread{}
	for m, v := range series(rounds) {
		result[m] = spread{Min: slices.Min(v), Max: slices.Max(v)}
	}
	return result
}

// withSpread formats the median of a ratio and, if several rounds have it, its range. It returns "-"
// if none has it.
func withSpread(rounds []figures, m metric, unit, dash string) string {
	v := series(rounds)[m]
	switch len(v) {
	case 0:
		return "-"
	case 1:
		return ratioText(v[0]) + unit
	}
	return fmt.Sprintf("%s%s (%s%s%s)", ratioText(median(v)), unit, ratioText(slices.Min(v)), dash, ratioText(slices.Max(v)))
}

// ratioText keeps at least two digits of ratios down to 0.01.
func ratioText(v float64) string {
	switch {
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v < 0.1:
		return fmt.Sprintf("%.3f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// quotients divides each round by the same round of base, so a slowdown that affects both stores in a
// round cancels out.
func quotients(rounds, base []figures) []figures {
	var compared []figures
	for i := range min(len(rounds), len(base)) {
		f := figures{}
		for m, v := range rounds[i] {
			f.divide(m, v, base[i][m])
		}
		compared = append(compared, f)
	}
	return compared
}

// percentile returns the q-quantile by the nearest-rank method.
func percentile(sorted []time.Duration, q float64) time.Duration {
	rank := int(math.Ceil(q*float64(len(sorted)) - 1e-9))
	return sorted[min(max(rank, 1), len(sorted))-1]
}

// latencies adds three percentiles to f, unless there were no requests.
func (f figures) latencies(all []time.Duration, p50, p99, p999 metric) {
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	f[p50] = micros(percentile(all, 0.5))
	f[p99] = micros(percentile(all, 0.99))
	f[p999] = micros(percentile(all, 0.999))
}

// divide adds a quotient to f, unless the divisor is 0.
func (f figures) divide(m metric, dividend, divisor float64) {
	if divisor != 0 {
		f[m] = dividend / divisor
	}
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
