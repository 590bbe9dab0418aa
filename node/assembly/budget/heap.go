package budget

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A fixed share of the memory would not do for the record cache. Request bodies, unflushed writes and
// merged values are usually small, but each may reach a large part of it. So the cache gets what the
// rest of the heap leaves, as measured by each garbage collection.
//
// By default the collector lets a heap grow to twice its live size, so that its work stays proportional
// to the allocations. But it does not scan cached bytes, and they need no such headroom.

const (
	// Stacks and the metadata of the runtime get 1/runtimeDivisor of the target.
	runtimeDivisor = 16
	// The headroom for garbage is at least 1/headroomDivisor of the heap, and at least its scanned part.
	headroomDivisor = 8
	// Each collection also has a fixed cost. So the cache leaves minHeadroomBytes, or a third of a small
	// target, even if the rule above needs less.
	minHeadroomBytes = 48 << 20
	// While the target has room, the headroom is ampleHeadroomBytes, or 1/ampleHeadroomDivisor of a large heap.
	// Each collection still marks every cached record, which took a quarter of the CPU time of loading
	// a million keys with the least headroom.
	ampleHeadroomBytes   = 128 << 20
	ampleHeadroomDivisor = 2
	// A heap may always double. A smaller one gets smallHeapHeadroomBytes if the target has room: each collection
	// also shrinks the stacks of all connections and empties all pools, and the next requests pay to restore them.
	smallHeapHeadroomBytes = 64 << 20
	// maxGCPercent bounds the error while GOGC is still that for the previous size of the heap.
	maxGCPercent = 400
	// defaultGCPercent is the default of GOGC.
	defaultGCPercent = 100
)

// Cache is the record cache of the store.
type Cache interface {
	CachedBytes() int64
	ResizeCache(bytes int64)
}

// Heap keeps the Go heap within its share by resizing the record cache. It is safe for concurrent use.
type Heap struct {
	memory      Memory
	cache       Cache
	loadedBytes func() int64
	// mu is held while the cache is resized, so that a plan from before a loan cannot take effect after it.
	mu struct {
		sync.Mutex
		lentBytes int64
	}
}

// NewHeap returns the manager of m.HeapBytes. loadedBytes returns the memory of the loaded resolver modules.
func NewHeap(m Memory, cache Cache, loadedBytes func() int64) *Heap {
	return &Heap{memory: m, cache: cache, loadedBytes: loadedBytes}
}

// Lend makes room for a temporary use of memory outside the heap, until done is called. It frees less than
// bytes if the record cache is smaller.
func (h *Heap) Lend(bytes int64) (done func()) {
	if h.memory.HeapBytes == 0 {
		return func() {}
	}
	target, _ := h.adjust(bytes)
	// The runtime would keep the pages of evicted records for minutes.
	resident := readMetric("/memory/classes/total:bytes") - readMetric("/memory/classes/heap/released:bytes")
	if resident > target {
		debug.FreeOSMemory()
	}
	return func() { h.adjust(-bytes) }
}

// adjust changes the lent memory, and resizes the cache. It returns the heap's target and the value of GOGC for it.
func (h *Heap) adjust(lentBytes int64) (targetBytes int64, gcPercent int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.lentBytes += lentBytes
	outside := h.loadedBytes() + h.mu.lentBytes
	taken := max(outside-h.memory.UnassignedBytes, 0)
	target := heapTarget{bytes: max(h.memory.HeapBytes-taken, 0), minCacheBytes: h.memory.MinRecordCacheBytes}
	cacheBytes, gcPercent := target.plan(heapUsage{
		live:    readMetric("/gc/heap/live:bytes"),
		scanned: readMetric("/gc/scan/heap:bytes"),
		cached:  h.cache.CachedBytes(),
	})
	h.cache.ResizeCache(cacheBytes)
	return target.bytes, gcPercent
}

// heapTarget is the memory that the Go runtime should use now.
type heapTarget struct {
	// bytes is the total, including garbage.
	bytes int64
	// minCacheBytes is the size that the cache keeps even if the target is exceeded.
	minCacheBytes int64
}

// heapUsage is the state of the heap after a collection.
type heapUsage struct {
	// scanned is the part of live that may hold pointers, and cached the part in the record cache.
	live, scanned, cached int64
}

// plan returns the size of the record cache and the value of GOGC until the next collection.
func (t heapTarget) plan(u heapUsage) (cacheBytes int64, gcPercent int) {
	room := t.bytes - t.bytes/runtimeDivisor
	other := max(u.live-u.cached, 0)
	reserved := max(t.bytes/headroomDivisor, u.scanned, min(minHeadroomBytes, t.bytes/3))
	cacheBytes = max(room-other-reserved, t.minCacheBytes)
	ample := max(ampleHeadroomBytes, u.live/ampleHeadroomDivisor)
	headroom := max(u.live/headroomDivisor, u.scanned, min(ample, room-u.live))
	if u.live == 0 {
		return cacheBytes, defaultGCPercent
	}
	headroom = min(headroom, max(u.live, smallHeapHeadroomBytes))
	return cacheBytes, int(min(100*headroom/u.live, maxGCPercent))
}

// Run resizes the cache after each garbage collection, until ctx is done. Meanwhile it also controls
// GOGC of the process, unless that differs from its default.
func (h *Heap) Run(ctx context.Context) {
	controlsGC := readMetric("/gc/gogc:percent") == defaultGCPercent
	if controlsGC {
		defer debug.SetGCPercent(defaultGCPercent)
	}
	for current := defaultGCPercent; ; {
		collected := nextCollection()
		_, gcPercent := h.adjust(0)
		if controlsGC && gcPercent != current { // a change briefly stops the world
			debug.SetGCPercent(gcPercent)
			current = gcPercent
		}
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

func readMetric(name string) int64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// nextCollection returns a channel that is closed after a garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	// The object has a pointer, because the runtime packs small objects without one together.
	runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
	return done
}
