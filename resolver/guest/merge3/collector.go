package merge3

import (
	"math"
	"runtime"
	"runtime/debug"
)

// While large values are decoded, garbage collections would take half of the fuel and free almost nothing. So a
// large merge collects only when its heap reaches lazyHeapBytes. That is right only while the live data stays well
// below that size, because the collector would otherwise run all the time.

const (
	// lazyHeapBytes leaves a quarter of the default resolver_memory_bytes.
	lazyHeapBytes = 48 << 20
	// maxDecodedBytes leaves room in that for the result.
	maxDecodedBytes = 42 << 20
	// Smaller inputs cause few collections, and larger ones would not fit.
	minLazyInputBytes, maxLazyInputBytes = 512 << 10, 4 << 20

	defaultGCPercent = 100
)

// collectLazily sets up the collector for inputs of the given total size, unless the module has its own settings.
// The caller reports the size of each input that it has decoded. Nothing needs to be undone after the merge,
// because the next one starts from the module's initial state.
func collectLazily(inputBytes int) (decoded func(bytes int)) {
	isLarge := minLazyInputBytes <= inputBytes && inputBytes <= maxLazyInputBytes
	if runtime.GOARCH != "wasm" || !isLarge {
		return func(int) {}
	}
	percent, limit := debug.SetGCPercent(-1), debug.SetMemoryLimit(lazyHeapBytes)
	restore := func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	}
	if percent != defaultGCPercent || limit != math.MaxInt64 {
		restore()
		return func(int) {}
	}
	start, decodedBytes := heapBytes(), 0
	return func(bytes int) {
		decodedBytes += bytes // not 0, because an empty input is not JSON
		expected := start + (heapBytes()-start)*int64(inputBytes)/int64(decodedBytes)
		if expected > maxDecodedBytes {
			restore()
		}
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
