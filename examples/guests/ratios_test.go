//go:build !race

package guests_test

import (
	"context"
	"flag"
	"math"
	"runtime"
	"sync"
	"testing"
	"time"
)

var ratios = flag.Bool("ratios", false, "compare merge times with native Go; needs an idle machine")

func skipUnlessMeasuring(t *testing.T) {
	t.Helper()
	if !*ratios {
		t.Skip("timing test: run make bench")
	}
}

// tolerance is the factor by which a ratio may exceed its target, to allow for a busy machine.
const tolerance = 2

// timeMerges returns the mean duration of n merges in nanoseconds.
func timeMerges(t *testing.T, c implementation, n int) float64 {
	t.Helper()
	start := time.Now()
	for range n {
		if _, err := c.merge(t.Context()); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
	}
	return float64(time.Since(start)) / float64(n)
}

// TestRatios compares merge times with native Go, using the best of several interleaved rounds. It
// runs extra rounds while any implementation misses its target.
func TestRatios(t *testing.T) {
	skipUnlessMeasuring(t)
	all := implementations(t)
	best := make([]float64, len(all))
	batchSizes := make([]int, len(all))
	for i, c := range all {
		timeMerges(t, c, 3)
		best[i] = math.Inf(1)
		batchSizes[i] = 1 + int(float64(2*time.Millisecond)/timeMerges(t, c, 2))
	}
	tooSlow := func(i int) bool { return all[i].targetRatio > 0 && best[i]/best[0] > tolerance*all[i].targetRatio }
	for round := range 60 {
		again := round < 5
		for i, c := range all {
			best[i] = min(best[i], timeMerges(t, c, batchSizes[i]))
		}
		for i := range all {
			again = again || tooSlow(i)
		}
		if !again {
			break
		}
	}
	for i, c := range all {
		t.Logf("%-16s %8.2f us %8.3f of native-json, goal %v", c.name, best[i]/1e3, best[i]/best[0], c.targetRatio)
		if tooSlow(i) {
			t.Errorf("%s takes %.3f times as long as native Go, target %v", c.name, best[i]/best[0], c.targetRatio)
		}
	}
}

// TestParallelMerges requires half the usual speedup from one goroutine per CPU, up to four.
func TestParallelMerges(t *testing.T) {
	skipUnlessMeasuring(t)
	n := min(4, runtime.GOMAXPROCS(0))
	var c implementation
	for _, one := range implementations(t) {
		if one.name == "c" {
			c = one
		}
	}
	const merges = 1000
	one, many := math.Inf(1), math.Inf(1)
	for round := 0; round < 60 && (round < 5 || one/many < 0.375*float64(n)); round++ {
		one = min(one, timeMerges(t, c, merges))
		start := time.Now()
		var wg sync.WaitGroup
		for range n {
			wg.Go(func() {
				for range merges {
					if _, err := c.merge(context.WithoutCancel(t.Context())); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		many = min(many, float64(time.Since(start))/float64(n*merges))
	}
	t.Logf("speedup with %d goroutines: %.2f", n, one/many)
	if one/many < 0.375*float64(n) {
		t.Errorf("speedup with %d goroutines is only %.2f", n, one/many)
	}
}
