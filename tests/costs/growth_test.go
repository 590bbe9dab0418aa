package costs

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// The growth table multiplies one dimension of a cluster by ten, and compares the work of each event with that in
// the base cluster. It needs no committed counts, because only the factors matter.

var onlyDimension = flag.String("grow", "", "multiply only this dimension in the growth table")

// The columns of the growth table.
const (
	workCalls = iota
	workSentBytes
	// workBlocks counts the table blocks that were read, also from the block cache.
	workBlocks
	workAllocatedBytes
	workColumns
)

type work [workColumns]float64

func (w work) times(factor float64) work {
	for i := range w {
		w[i] *= factor
	}
	return w
}

// leastWork returns the lower count of each column.
func leastWork(a, b work) work {
	for i := range a {
		a[i] = min(a[i], b[i])
	}
	return a
}

var workNames = [workColumns]string{"calls", "sent", "blocks", "allocated"}

const (
	growthFactor = 10
	// A count may grow by maxFactor. With a reason, it may grow by that much more than the dimension.
	maxFactor = 2
	// maxRuns limits how often a join is measured.
	maxRuns = 5
)

// smallWork replaces base counts that are lower, so that a few more calls or blocks are not a large factor.
var smallWork = work{workCalls: 2, workSentBytes: 500, workBlocks: 10, workAllocatedBytes: 10_000}

var baseSize = size{keys: 2000, keyspaces: 4, receipts: 2000, tombstones: 1000, watchers: 10, nodes: 3}

var dimensions = []struct {
	name  string
	field func(*size) *int
}{
	{"keys", func(s *size) *int { return &s.keys }},
	{"keyspaces", func(s *size) *int { return &s.keyspaces }},
	{"receipts", func(s *size) *int { return &s.receipts }},
	{"tombstones", func(s *size) *int { return &s.tombstones }},
	{"watchers", func(s *size) *int { return &s.watchers }},
	{"nodes", func(s *size) *int { return &s.nodes }},
}

// events run on one cluster, in this order.
var events = []struct {
	name  string
	count func(*sizedCluster) work
}{
	{"idle", (*sizedCluster).idle},
	{"request", (*sizedCluster).request},
	{"arrivals", (*sizedCluster).putBesideArrivals},
	{"watches", (*sizedCluster).putBesideManyWatches},
	{"reconnect", (*sizedCluster).reconnect},
	{"restart", (*sizedCluster).restart},
	{"crash", (*sizedCluster).crash},
	{"join", (*sizedCluster).join},
}

// reasons says why some cells must grow. The first three fields are lists of names, and the first match counts.
var reasons = []struct{ dimensions, events, columns, why string }{
	{"keys tombstones receipts", "join", "sent blocks allocated", "the data moves"},
	{"keys tombstones", "restart", "blocks", "a start reads the index for counts and deadlines"},
	{"keys tombstones", "crash", "blocks allocated", "a crashed node checks all its replicas"},
	{"keys tombstones", "crash", "sent", "anti-entropy lists a small tree instead of descending it"},
	{"keyspaces", "idle restart crash", "calls sent allocated", "anti-entropy compares a root for each partition and keyspace"},
	{"keyspaces", "restart crash", "blocks", "a start reads each tree separately"},
	{"keyspaces", "join", "calls sent blocks allocated", "each tree moves separately"},
	{"nodes", "idle restart crash", "calls allocated", "each node compares trees and clocks with the others, and watchers poll all"},
	{"nodes", "arrivals watches", "allocated", "a replica tests each change against the filter of each node"},
	{"nodes", "restart crash join", "sent", "a start or a join changes the metadata, which lists all members"},
}

// reasonFor returns "" for a cell that must not grow.
func reasonFor(dimension, event string, column int) string {
	has := func(list, name string) bool { return slices.Contains(strings.Fields(list), name) }
	for _, r := range reasons {
		if has(r.dimensions, dimension) && has(r.events, event) && has(r.columns, workNames[column]) {
			return r.why
		}
	}
	return ""
}

func TestGrowth(t *testing.T) {
	if !*enabled || *only != "" {
		t.Skip(`run by "make costs", without -load`)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	base := countEvents(t, baseSize)
	fmt.Printf("\n%-12s%-10s", "ten times", "event")
	for _, name := range workNames {
		fmt.Printf("%12s", name)
	}
	for i, e := range events {
		fmt.Printf("\n%-12s%-10s", "(base)", e.name)
		for _, count := range base[i] {
			fmt.Printf("%12.0f", count)
		}
	}
	fmt.Println()
	for _, d := range dimensions {
		if *onlyDimension != "" && *onlyDimension != d.name {
			continue
		}
		grown := baseSize
		*d.field(&grown) *= growthFactor
		lines, excesses := measureGrowth(d.name, base, func() []work { return countEvents(t, grown) })
		fmt.Println(strings.Join(lines, "\n"))
		for _, excess := range excesses {
			t.Error(excess)
		}
	}
}

// measureGrowth is like compareGrowth for all events, whose work it gets from count.
//
// The scheduler decides whether a new node fetches a tree while its old owners also send it, which can double the work
// of a join. Growth shows in every run. So a join with an excess is measured again, and its lowest counts are compared.
// For all other events, only the first run counts.
func measureGrowth(dimension string, base []work, count func() []work) (lines, excesses []string) {
	for i, grown := range count() {
		event := events[i].name
		line, found := compareGrowth(dimension, event, base[i], grown)
		for run := 1; event == "join" && len(found) > 0 && run < maxRuns; run++ {
			grown = leastWork(grown, count()[i])
			line, found = compareGrowth(dimension, event, base[i], grown)
		}
		lines = append(lines, line)
		excesses = append(excesses, found...)
	}
	return lines, excesses
}

func countEvents(t *testing.T, s size) (counts []work) {
	synctest.Test(t, func(t *testing.T) {
		c := startSizedCluster(t, s)
		for _, e := range events {
			counts = append(counts, e.count(c))
		}
	})
	return counts
}

// compareGrowth returns a line of the table, and describes each of its cells that has grown too much.
func compareGrowth(dimension, event string, base, grown work) (line string, excesses []string) {
	line = fmt.Sprintf("%-12s%-10s", dimension, event)
	var explanations []string
	for column, count := range grown {
		factor := max(count, smallWork[column]) / max(base[column], smallWork[column])
		line += fmt.Sprintf("%11.1fx", factor)
		why := reasonFor(dimension, event, column)
		switch {
		case factor <= maxFactor:
		case why == "" || factor > maxFactor*growthFactor:
			excesses = append(excesses, fmt.Sprintf("ten times the %s, %s: %s rose from %.0f to %.0f", dimension, event, workNames[column], base[column], count))
		case !slices.Contains(explanations, why):
			explanations = append(explanations, why)
		}
	}
	return strings.TrimSpace(line + "  " + strings.Join(explanations, "; ")), excesses
}

func TestGrowthComparison(t *testing.T) {
	for _, tc := range []struct {
		event     string
		sentBytes float64
		excesses  int
	}{
		{"idle", 2000, 0},
		{"idle", 2100, 1},
		{"join", 10_000, 0},
		{"join", 100_000, 1},
	} {
		_, got := compareGrowth("keys", tc.event, work{workSentBytes: 1000}, work{workSentBytes: tc.sentBytes, workBlocks: 3})
		if len(got) != tc.excesses {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestGrowthRepeatsOnlyJoins(t *testing.T) {
	for _, tc := range []struct {
		event      string
		callsByRun []float64
		excesses   int
	}{
		{"idle", []float64{250}, 1},
		{"crash", []float64{250}, 1},
		{"join", []float64{150}, 0},
		{"join", []float64{250, 300, 150}, 0},
		{"join", slices.Repeat([]float64{250}, maxRuns), 1},
	} {
		runs := 0
		base := slices.Repeat([]work{{workCalls: 100}}, len(events))
		_, got := measureGrowth("keys", base, func() []work {
			grown := slices.Clone(base)
			for i, e := range events {
				if e.name == tc.event {
					grown[i][workCalls] = tc.callsByRun[runs]
				}
			}
			runs++
			return grown
		})
		if len(got) != tc.excesses || runs != len(tc.callsByRun) {
			t.Errorf("%+v: got %q after %d runs", tc, got, runs)
		}
	}
}
