package budget

import (
	"context"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"
)

func TestHeapPlan(t *testing.T) {
	for name, c := range map[string]struct {
		target, live, scanned, cached, wantCache int64 // in MiB
		wantPercent                              int
	}{
		"before the first collection":    {target: 400, wantCache: 325, wantPercent: 100},
		"a small heap":                   {target: 400, live: 60, scanned: 10, cached: 20, wantCache: 285, wantPercent: 106},
		"a tiny heap":                    {target: 400, live: 10, scanned: 5, wantCache: 315, wantPercent: 400},
		"a full cache":                   {target: 400, live: 325, scanned: 30, cached: 265, wantCache: 265, wantPercent: 15},
		"large requests":                 {target: 400, live: 425, scanned: 30, cached: 265, wantCache: 165, wantPercent: 12},
		"many pointers":                  {target: 400, live: 250, scanned: 125, cached: 190, wantCache: 190, wantPercent: 50},
		"no room for the cache":          {target: 400, live: 500, scanned: 30, cached: 6, wantCache: 6, wantPercent: 12},
		"the cache grew since the count": {target: 400, live: 60, scanned: 10, cached: 70, wantCache: 325, wantPercent: 106},
		"little memory":                  {target: 160, live: 102, scanned: 15, cached: 62, wantCache: 62, wantPercent: 47},
		"very little memory":             {target: 48, live: 29, scanned: 5, cached: 9, wantCache: 9, wantPercent: 55},
		"much memory, little data":       {target: 8000, live: 512, scanned: 40, cached: 300, wantCache: 6288, wantPercent: 50},
		"much memory, much data":         {target: 8000, live: 6500, scanned: 500, cached: 6000, wantCache: 6000, wantPercent: 15},
	} {
		h := heapTarget{bytes: c.target << 20, minCacheBytes: 6 << 20}
		cache, percent := h.plan(heapUsage{live: c.live << 20, scanned: c.scanned << 20, cached: c.cached << 20})
		if cache != c.wantCache<<20 || percent != c.wantPercent {
			t.Errorf("%s: got a cache of %d MiB and GOGC=%d, want %d and %d", name, cache>>20, percent, c.wantCache, c.wantPercent)
		}
	}
}

// emptyCache remembers its latest size.
type emptyCache struct {
	sync.Mutex
	bytes int64
}

func (*emptyCache) CachedBytes() int64 { return 0 }

func (c *emptyCache) ResizeCache(bytes int64) {
	c.Lock()
	defer c.Unlock()
	c.bytes = bytes
}

// Loaded modules and the compiler use the unassigned memory first, and then that of the cache.
func TestCacheGivesWayToResolvers(t *testing.T) {
	const gib = 1 << 30 // the heap of the test is negligible beside it
	for name, c := range map[string]struct{ unassigned, loaded, lent, wantTarget int64 }{
		"nothing outside":        {wantTarget: 160},
		"within the unassigned":  {unassigned: 48, loaded: 16, lent: 32, wantTarget: 160},
		"beyond the unassigned":  {unassigned: 16, loaded: 16, lent: 32, wantTarget: 128},
		"modules alone":          {loaded: 80, wantTarget: 80},
		"more than the heap has": {lent: 1000},
	} {
		var cache emptyCache
		m := Memory{HeapBytes: 160 * gib, MinRecordCacheBytes: gib, UnassignedBytes: c.unassigned * gib}
		check := func(when string, target int64) {
			want, _ := heapTarget{bytes: target * gib, minCacheBytes: gib}.plan(heapUsage{})
			if cache.bytes > want || cache.bytes < want-gib/2 {
				t.Errorf("%s, %s: the cache has %d MiB, want %d", name, when, cache.bytes>>20, want>>20)
			}
		}
		done := NewHeap(m, &cache, func() int64 { return c.loaded * gib }).Lend(c.lent * gib)
		check("during the loan", c.wantTarget)
		done()
		check("after the loan", 160-max(c.loaded-c.unassigned, 0))
	}
}

// The cache gives way to other uses of the heap, and gets the memory back. An operator's GOGC stays.
func TestCacheFollowsHeap(t *testing.T) {
	for _, configured := range []int{defaultGCPercent, 300} {
		defer debug.SetGCPercent(debug.SetGCPercent(configured))
		var cache emptyCache
		await := func(what string, met func(cacheBytes, gcPercent int64) bool) {
			t.Helper()
			for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); runtime.Gosched() {
				runtime.GC()
				cache.Lock()
				bytes := cache.bytes
				cache.Unlock()
				if met(bytes, readMetric("/gc/gogc:percent")) {
					return
				}
			}
			t.Fatalf("GOGC=%d: timed out waiting for %s", configured, what)
		}
		large := func(bytes, percent int64) bool {
			return bytes > 30<<20 && (percent == maxGCPercent) == (configured == defaultGCPercent)
		}
		small := func(bytes, percent int64) bool {
			return bytes < 20<<20 && (percent < 50) == (configured == defaultGCPercent)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { NewHeap(Memory{HeapBytes: 64 << 20}, &cache, func() int64 { return 0 }).Run(ctx) })
		await("a large cache", large)
		other := make([]byte, 44<<20)
		await("a small cache", small)
		runtime.KeepAlive(other)
		await("a large cache again", large)
		other = make([]byte, 44<<20)
		await("a small cache again", small)
		cancel()
		wg.Wait()
		runtime.KeepAlive(other)
		if got := readMetric("/gc/gogc:percent"); got != int64(configured) {
			t.Errorf("GOGC is %d after Run, want %d", got, configured)
		}
	}
}
