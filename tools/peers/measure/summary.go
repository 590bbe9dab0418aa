package measure

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// line is one figure of the documentation, for all stores.
type line struct {
	label, mode, group string
	metric             metric
	unit               string

	settings settings // of the run
	results  []result // in the order of the run; the first is the base of the ratios
}

// largeLabels returns the ends of the labels of the modes large-cached and large.
func largeLabels(s settings) (cached, limited string) {
	cached = thousands(float64(s.LargeKeys)) + " keys"
	return cached, cached + limitedSuffix
}

// limitedSuffix marks the lines in which dynamo has less memory than the other stores use.
const limitedSuffix = ", less memory for dynamo"

// rateLines lists the loads of the tables and of the chart.
func rateLines(s settings) []line {
	keys := thousands(float64(s.Keys))
	cached, limited := largeLabels(s)
	return inBothGroups([]line{
		{label: "half reads, " + keys + " keys", mode: "mixed", metric: opsPerSecond},
		{label: "half reads, " + cached, mode: cachedMode, metric: opsPerSecond},
		{label: "only reads, " + cached, mode: cachedMode, metric: getsPerSecond},
		{label: "batch load, " + cached, mode: cachedMode, metric: batchKeysPerSecond},
		{label: "half reads, " + limited, mode: largeMode, metric: opsPerSecond},
		{label: "only reads, " + limited, mode: largeMode, metric: getsPerSecond},
		{label: "batch load, " + limited, mode: largeMode, metric: batchKeysPerSecond},
		{label: "single PUTs", mode: "batch", metric: singleKeysPerSecond},
		{label: "keys in batches of " + thousands(batchKeys), mode: "batch", metric: batchKeysPerSecond},
		{label: "YCSB A: 50 % reads", mode: "ycsb-a", metric: opsPerSecond},
		{label: "YCSB B: 95 % reads", mode: "ycsb-b", metric: opsPerSecond},
		{label: "YCSB C: only reads", mode: "ycsb-c", metric: opsPerSecond},
		{label: "YCSB F: read-modify-write", mode: "ycsb-f", metric: opsPerSecond},
		{label: "updates of own keys", mode: "update", metric: opsPerSecond},
		{label: "compare-and-set, own keys", mode: "cas", metric: opsPerSecond},
		{label: "updates of carts", mode: "cart", metric: opsPerSecond},
		{label: "updates of carts, by operations in dynamo", mode: "cart-op", metric: opsPerSecond},
		{label: "increments of one counter", mode: "counter", metric: opsPerSecond},
		// The remaining rows give up a default of dynamo that some other store lacks.
		{label: "half reads from one replica", mode: "mixed-one", metric: opsPerSecond},
		{label: "YCSB C from one replica", mode: "read-one", metric: opsPerSecond},
		{label: "keys in batches, no receipts", mode: "batch-unkeyed", metric: batchKeysPerSecond},
	})
}

// costLines lists the rows that follow the rates.
func costLines(s settings) []line {
	keys := thousands(float64(s.Keys))
	cached, limited := largeLabels(s)
	return []line{
		{label: "CPU time per GET", mode: "mixed", group: synced, metric: cpuPerGet, unit: "µs"},
		{label: "CPU time per PUT", mode: "mixed", group: synced, metric: cpuPerPut, unit: "µs"},
		{label: "CPU time per update of an own key", mode: "update", group: synced, metric: cpuPerOp, unit: "µs"},
		{label: "CPU time per update of a cart", mode: "cart", group: synced, metric: cpuPerOp, unit: "µs"},
		{label: "CPU time per update of a cart, by operation in dynamo", mode: "cart-op", group: synced, metric: cpuPerOp, unit: "µs"},
		{label: "CPU time of a cart update ÷ that in a plain keyspace", mode: "cart", group: synced, metric: cpuToPlain, unit: "×"},
		{label: "CPU time of an operation ÷ that of a GET and a PUT", mode: "cart-op", group: synced, metric: cpuToUpdate, unit: "×"},
		{label: "reads of carts that merged a conflict", mode: "cart", group: synced, metric: mergedPercent, unit: "%"},
		{label: "p99 of reads, half reads", mode: "mixed", group: synced, metric: readP99, unit: "ms"},
		{label: "p99 of writes, half reads", mode: "mixed", group: synced, metric: writeP99, unit: "ms"},
		{label: "p99 of reads, half reads, " + cached, mode: cachedMode, group: synced, metric: readP99, unit: "ms"},
		{label: "p99 of writes, half reads, " + cached, mode: cachedMode, group: synced, metric: writeP99, unit: "ms"},
		{label: "p99 of reads, half reads, " + limited, mode: largeMode, group: synced, metric: readP99, unit: "ms"},
		{label: "p99 of writes, half reads, " + limited, mode: largeMode, group: synced, metric: writeP99, unit: "ms"},
		{label: "median of writes at half the maximum rate", mode: "paced", group: synced, metric: writeP50, unit: "ms"},
		{label: "p99 of writes at half the maximum rate", mode: "paced", group: synced, metric: writeP99, unit: "ms"},
		{label: "peak memory, " + keys + " keys", mode: "mixed", group: synced, metric: peakMemory, unit: "MiB"},
		{label: "peak memory, " + cached, mode: cachedMode, group: synced, metric: peakMemory, unit: "MiB"},
		{label: "peak memory, " + limited, mode: largeMode, group: synced, metric: peakMemory, unit: "MiB"},
		{label: "client CPU time per request, half reads", mode: "mixed", group: synced, metric: clientCPUPerOp, unit: "µs"},
	}
}

func inBothGroups(lines []line) (both []line) {
	for _, group := range []string{synced, buffered} {
		for _, l := range lines {
			l.group = group
			if group == buffered {
				l.label += ", not synced"
			}
			both = append(both, l)
		}
	}
	return both
}

// collect gives each line the results of the last run that has its figure, and drops the lines that no
// run has. A line never mixes runs, because only ratios within a run mean anything. It appears several times
// if runs complement each other.
func collect(reports []report, lines func(settings) []line) []line {
	found := make([][]line, len(lines(settings{})))
	for _, r := range reports {
		for i, l := range lines(r.Settings) {
			l.settings = r.Settings
			measured := false
			for _, result := range r.Results {
				if result.Mode == l.mode && result.Group == l.group {
					l.results = append(l.results, result)
					_, has := result.Medians[l.metric]
					measured = measured || has || !result.complete()
				}
			}
			if measured {
				found[i] = append(slices.DeleteFunc(found[i], l.replaces), l)
			}
		}
	}
	return slices.Concat(found...)
}

// replaces reports whether l outdates the same line of an earlier run. Few stores fit into memory with
// -large-together, so such runs complement each other if their stores differ.
func (l line) replaces(earlier line) bool {
	together := isLarge(l.mode) && l.settings.LargeTogether && earlier.settings.LargeTogether
	sameStores := slices.EqualFunc(l.results, earlier.results, func(a, b result) bool { return a.Store == b.Store })
	return sameStores || !together
}

// complete reports whether every round has succeeded. The documentation shows no other results.
func (r result) complete() bool {
	return !slices.ContainsFunc(r.Rounds, func(f figures) bool { return f == nil })
}

// product returns the name of a store, whether it syncs or not, and its key in report.Versions.
func product(store string) (name, server string) {
	if base, count, hasCount := strings.Cut(store, countSeparator); hasCount {
		name, server = product(base)
		return name + countSeparator + count, server
	}
	for _, spec := range storeSpecs() {
		if spec.name == store && spec.server != "" {
			return spec.product, spec.server
		}
	}
	return strings.TrimSuffix(strings.TrimSuffix(store, "-buffered"), "-secret"), ""
}

// productTitle returns a name such as "etcd 3.6".
func productTitle(store string, reports []report) string {
	name, server := product(store)
	for _, r := range slices.Backward(reports) {
		if release := regexp.MustCompile(`\d+\.\d+`).FindString(r.Versions[server]); release != "" {
			return name + " " + release
		}
	}
	return name
}

// thousands rounds a number that is not negative, and separates its thousands with commas.
func thousands(v float64) string {
	digits := strconv.FormatFloat(v, 'f', 0, 64)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = fmt.Sprintf("%s,%s", digits[:at], digits[at:])
	}
	return digits
}
