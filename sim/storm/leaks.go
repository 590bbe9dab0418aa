package storm

import (
	"context"
	"runtime"
	"time"

	"dynamo/node/base/jobs"
)

// NoLeaks is the guarantee that closed nodes leak no goroutines or memory.
const NoLeaks = "a closed node leaves nothing behind"

const (
	// maxExtraGoroutines is the allowance for process-wide goroutines of libraries.
	maxExtraGoroutines = 0
	// maxExtraHeapBytes is the allowance for process-wide caches and in-memory disks.
	maxExtraHeapBytes = 24 << 20
)

// usage is the resource usage of the process.
type usage struct {
	goroutines int
	heap       int64
}

func measureUsage() usage {
	runtime.GC()
	runtime.GC() // emptying a sync.Pool takes two cycles
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return usage{runtime.NumGoroutine(), int64(m.HeapAlloc)}
}

// checkLeaks compares the usage after closing the cluster with the usage before the run.
func (r *run) checkLeaks(ctx context.Context, before usage) {
	r.c, r.watcher, r.recorder, r.orders, r.conditions, r.mirror = nil, nil, nil, nil, nil, nil
	r.variables, r.nemesis.counted, r.uptime = nil, nil, nil
	// NumGoroutine counts ended goroutines while a garbage collection frees their stacks. measureUsage waits for that.
	after := measureUsage()
	for range 50 { // some goroutines exit shortly after Close
		if after.goroutines <= before.goroutines {
			break
		}
		jobs.Pause(ctx, 100*time.Millisecond)
		after.goroutines = runtime.NumGoroutine()
	}
	// The runtime can retain a stopped timer until its original deadline, and the timer's callback keeps the node in
	// memory. Every run waits for such timers, because a seed would not replay if that depended on the size of the heap.
	jobs.Pause(ctx, time.Minute)
	after.heap = measureUsage().heap
	w := &r.report.Watched
	if r.fatalCount.Load() > 0 || r.report.SetAside > 0 {
		return // a failed database cannot be closed; a real node would exit
	}
	w.Goroutines, w.HeapBytes = after.goroutines-before.goroutines, after.heap-before.heap
	if w.Goroutines > maxExtraGoroutines {
		stacks := make([]byte, 64<<10)
		r.violation(NoLeaks, "", "%d goroutines:\n%s", w.Goroutines, stacks[:runtime.Stack(stacks, true)])
	}
	if w.HeapBytes > maxExtraHeapBytes {
		r.violation(NoLeaks, "", "%d bytes of heap", w.HeapBytes)
	}
}
