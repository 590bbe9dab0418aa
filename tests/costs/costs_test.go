// Package costs counts the work that three nodes do for a request, and compares it with the tables in testdata.
// "make costs" runs it.
//
// The counts do not depend on the machine or its load: the nodes run on virtual time and on one thread, the garbage
// collector is off, and one client sends each request when the nodes are idle. No time passes during a load, so
// background work is not counted. Nor is the harness, whose client, network and journal files allocate nothing.
package costs

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
)

var (
	enabled  = flag.Bool("costs", false, "count the costs of requests")
	update   = flag.Bool("update", false, "rewrite the tables in testdata")
	only     = flag.String("load", "", "run only this load")
	profiles = flag.String("profiles", "", "write allocation profiles from before and after each load to this directory")
)

const tablePath = "testdata/costs.txt"

func TestCosts(t *testing.T) {
	if !*enabled {
		t.Skip(`run by "make costs"`)
	}
	if *update && *only != "" {
		t.Fatal("-update needs all loads")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	var got table
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for _, l := range loads() {
			if *only == "" || *only == l.name {
				got = append(got, measure(t, c, l))
			}
		}
	})
	if *callgrindPrefix != "" {
		printInstructions(t, got)
		return
	}
	_, err := os.Stdout.Write(got.format(columnNames))
	assert.OK(t, err)
	if *profiles != "" {
		return // profiling changes the counts
	}
	checkTable(t, tablePath, got, columnNames)
}

// measure warms a load up, and returns the costs of one of its operations.
func measure(t *testing.T, c *cluster, l load) row {
	// A collection would empty the pools. The first one only moves their contents aside.
	runtime.GC()
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	step := l.start(c)
	run := func(from, to int) {
		for n := from; n < to; n++ {
			step(n)
		}
	}
	run(0, l.warmUpSteps)
	writeProfile(t, l.name+".before")
	before := c.counts()
	markForCallgrind()
	run(l.warmUpSteps, l.warmUpSteps+l.steps)
	markForCallgrind()
	after := c.counts()
	writeProfile(t, l.name+".after")

	r := row{load: l.name, counts: make([]float64, columns), operations: l.steps * l.operationsPerStep}
	for i := range r.counts {
		r.counts[i] = (after[i] - before[i]) / float64(r.operations)
	}
	return r
}

func writeProfile(t *testing.T, name string) {
	if *profiles == "" {
		return
	}
	runtime.GC() // the profile ends at the latest collection
	f, err := os.Create(*profiles + "/" + name)
	assert.OK(t, err)
	assert.OK(t, pprof.Lookup("allocs").WriteTo(f, 0))
	assert.OK(t, f.Close())
}
