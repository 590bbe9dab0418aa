package measure

import (
	"math"
	"slices"
	"time"
)

// metric names one figure, with its unit last. The names are those of the JSON output.
type metric string

const (
	opsPerSecond   metric = "ops_per_second"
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

	saturatedPutsPerSecond metric = "saturated_puts_per_second"
	offeredPutsPerSecond   metric = "offered_puts_per_second"

	singleKeysPerSecond metric = "single_keys_per_second"
	batchKeysPerSecond  metric = "batch_keys_per_second"
	batchToSingle       metric = "batch_to_single"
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

// medians returns the median of each metric. It ignores failed (nil) rounds.
func medians(rounds []figures) figures {
	values := map[metric][]float64{}
	for _, round := range rounds {
		for m, v := range round {
			values[m] = append(values[m], v)
		}
	}
	result := figures{}
	for m, v := range values {
		result[m] = median(v)
	}
	return result
}

// ratios returns the median of the per-round ratios to base, so a slowdown that affects both stores
// in a round cancels out.
func ratios(rounds, base []figures) figures {
	var compared []figures
	for i := range min(len(rounds), len(base)) {
		quotients := figures{}
		for m, v := range rounds[i] {
			if b := base[i][m]; b != 0 {
				quotients[m] = v / b
			}
		}
		compared = append(compared, quotients)
	}
	return medians(compared)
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
