package shapes

import (
	"errors"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/tests/cputime"
)

const (
	// maxGrowth is how many times as much an input of ten times the size may cost.
	maxGrowth = 15
	// quickBytes is the larger of the two sizes under -short.
	quickBytes = 30_000
	// maxRefusalBytes limits a line of a refusal. It is enough for a response with the twenty errors of a file.
	maxRefusalBytes = 10_000

	// These amounts are too small to compare: a pool that is empty, a collection, a core with cold caches.
	noiseBytes     = 1 << 20
	noiseTime      = 50 * time.Millisecond
	noiseHeapBytes = 16 << 20
	// pooledCopies is the number of copies of an input that may allocate nothing while they fit into pooled buffers.
	pooledCopies = 4
	// attempts is how often a measurement must fail. Noise comes and goes, and a cost in the code does not.
	attempts = 3
	// allocationAttempts replaces that for allocated bytes. A simulated disk allocates whenever a file grows and at each
	// checkpoint, which can affect five measurements in a row.
	allocationAttempts = 10
)

// Path is one way in which a user's document reaches code outside fuel.
type Path struct {
	// LargestBytes is the size of the largest legal input, or of the largest that the code parses.
	LargestBytes int
	// MemoryBytes is the heap that the largest input may take.
	MemoryBytes int
	// IsSlow limits a path to the sizes of -short.
	IsSlow bool
	// RefusesAll means that no shape is valid at this place.
	RefusesAll bool
	// Prepare makes an input of about size bytes, and returns the work that is measured. That returns nil, or a Refusal.
	Prepare func(s Shape, size int) (run func() error)
}

// Refusal is the orderly answer to an input that a path does not accept.
type Refusal string

// Error implements error.
func (r Refusal) Error() string { return string(r) }

// Check sends each shape through a path at growing sizes. It measures the whole process, so the test must not call
// t.Parallel. Under -short, it uses two small sizes, and does not test Path.MemoryBytes.
func Check(t *testing.T, p Path) {
	const wrapperBytes = 1000 // for the text that a path puts around a shape
	largest := p.LargestBytes - wrapperBytes
	// A quadratic cost shows in the first step, before the largest size can exhaust the machine's memory.
	sizes := []int{largest / 100, largest / 10, largest}
	if testing.Short() || p.IsSlow {
		sizes = []int{quickBytes / 10, quickBytes}
	}
	for _, s := range All() {
		c := checker{t, p, s}
		if last, ok := c.checkGrowth(sizes); ok && !testing.Short() && !p.IsSlow {
			c.checkMemory(largest, last)
		}
	}
}

type checker struct {
	t     *testing.T
	path  Path
	shape Shape
}

type cost struct {
	allocatedBytes int
	cpu            time.Duration
}

// checkGrowth compares each size with the one before. It returns the cost of the last.
func (c checker) checkGrowth(sizes []int) (last cost, ok bool) {
	last = c.measure(sizes[0])
	for i, size := range sizes[1:] {
		small, large := last, c.measure(size)
		for attempt := 1; !c.isLinear(small, large, size); attempt++ {
			if attempt == allocationAttempts || (attempt >= attempts && allocatesLinearly(small, large, size)) {
				c.t.Errorf("%s: %d bytes allocate %d KiB in %v of CPU time, but %d bytes allocate %d KiB in %v",
					c.shape.Name, sizes[i], small.allocatedBytes>>10, small.cpu, size, large.allocatedBytes>>10, large.cpu)
				return large, false
			}
			smallAgain, largeAgain := c.measure(sizes[i]), c.measure(size)
			small.cpu = max(small.cpu, smallAgain.cpu)
			large = cost{min(large.allocatedBytes, largeAgain.allocatedBytes), min(large.cpu, largeAgain.cpu)}
		}
		last = large
	}
	c.t.Logf("%s: %d bytes allocate %d KiB in %v", c.shape.Name, sizes[len(sizes)-1], last.allocatedBytes>>10, last.cpu)
	return last, true
}

// isLinear compares the cost of an input of size bytes with that of one that is a tenth as large.
func (c checker) isLinear(small, large cost, size int) bool {
	if !allocatesLinearly(small, large, size) {
		return false
	}
	excess := large.cpu - maxGrowth*small.cpu
	return excess <= noiseTime || excess <= cputime.Scale(c.t, noiseTime)
}

func allocatesLinearly(small, large cost, size int) bool {
	return large.allocatedBytes <= maxGrowth*small.allocatedBytes+noiseBytes+pooledCopies*size
}

func (c checker) measure(size int) cost {
	run := c.path.Prepare(c.shape, size)
	before, used := allocatedBytes(), cputime.Start(c.t)
	err := run()
	spent := cost{cpu: used(), allocatedBytes: allocatedBytes() - before}

	refusal, isRefused := errors.AsType[Refusal](err)
	if mustAccept := c.shape.IsOrdinary && !c.path.RefusesAll; err != nil && (!isRefused || mustAccept) {
		c.t.Fatalf("%s, %d bytes: %.500v", c.shape.Name, size, err)
	}
	for line := range strings.Lines(string(refusal)) {
		if len(line) > maxRefusalBytes {
			c.t.Errorf("%s, %d bytes: a line of the refusal has %d bytes: %.200q", c.shape.Name, size, len(line), line)
		}
	}
	return spent
}

// checkMemory tests Path.MemoryBytes. spent is what an input of this size has cost before.
func (c checker) checkMemory(size int, spent cost) {
	peak := spent.allocatedBytes // an upper bound, which includes garbage
	for attempt := 0; peak > c.path.MemoryBytes+noiseHeapBytes; attempt++ {
		if attempt == attempts {
			c.t.Errorf("%s: %d bytes take %d MiB of memory, want at most %d", c.shape.Name, size, peak>>20, c.path.MemoryBytes>>20)
			return
		}
		peak = min(peak, peakHeapBytes(c.path.Prepare(c.shape, size)))
		c.t.Logf("%s: %d bytes take %d MiB", c.shape.Name, size, peak>>20)
	}
}

func allocatedBytes() int {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats) // unlike package metrics, it includes the latest allocations of each processor
	return int(stats.TotalAlloc)
}

// peakHeapBytes returns by how much the live heap grows during run, as frequent collections see it.
func peakHeapBytes(run func() error) int {
	defer debug.SetGCPercent(debug.SetGCPercent(20))
	runtime.GC()
	runtime.GC() // empties the pools
	before := liveHeapBytes()
	var w heapWatcher
	w.watch()
	_ = run() // measure has checked the result
	w.isStopped.Store(true)
	runtime.KeepAlive(run) // its input counts in before
	return int(max(w.peakBytes.Load(), liveHeapBytes()) - before)
}

type heapWatcher struct {
	peakBytes atomic.Int64
	isStopped atomic.Bool
}

// watch notes the live heap after each collection.
func (w *heapWatcher) watch() {
	runtime.SetFinalizer(new(*int), func(**int) {
		if !w.isStopped.Load() {
			w.peakBytes.Store(max(w.peakBytes.Load(), liveHeapBytes()))
			w.watch()
		}
	})
}

func liveHeapBytes() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}
