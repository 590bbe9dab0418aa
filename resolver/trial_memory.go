package resolver

import (
	"sync"
	"time"
)

// This file fits the child process of a trial into the memory that its container has left.

const (
	// minTrialBytes is the lowest limit of a child's data segment. That limit also counts address space
	// that the Go runtime maps and never touches, so a child with less could fail on modules that do fit.
	minTrialBytes = 256 << 20
	// A child is stopped when its container has less than minFreeBytes left. That is more than it can touch
	// within one memoryCheckInterval.
	minFreeBytes        = 20 << 20
	memoryCheckInterval = 5 * time.Millisecond
)

// compilerBytes estimates the memory for compiling a rewritten module of the given size.
func compilerBytes(codeBytes int) int64 {
	const baseBytes, factor = 48 << 20, 20
	return baseBytes + factor*int64(codeBytes)
}

// freeBytes returns the memory that is left in the container, or 0 if there is no limit.
func (t Trial) freeBytes() int64 {
	if t.FreeBytes == nil {
		return 0
	}
	return max(t.FreeBytes(), 0)
}

// hasRoomFor reports whether the container seems to have the memory for compiling a rewritten module.
func (t Trial) hasRoomFor(codeBytes int) bool {
	free := t.freeBytes()
	return free == 0 || free >= compilerBytes(codeBytes)
}

// affordableBytes returns the limit of a child's data segment.
func (t Trial) affordableBytes(freeBytes int64) uint64 {
	if freeBytes == 0 {
		return t.MemoryBytes
	}
	// The rest is for the node, which keeps serving.
	return min(t.MemoryBytes, max(uint64(freeBytes)/4*3, minTrialBytes))
}

// childHeapBytes returns the GOMEMLIMIT of a child. It leaves room for the machine code, which is not in the heap.
func childHeapBytes(dataBytes uint64, freeBytes int64) uint64 {
	heapBytes := dataBytes / 4 * 3
	if freeBytes > 0 {
		heapBytes = min(heapBytes, uint64(freeBytes)/2)
	}
	return heapBytes
}

// watchMemory calls kill if the container is nearly full. The limit of the data segment cannot prevent
// that, because of minTrialBytes and because the node may grow meanwhile. stop ends the watch, and reports
// whether kill was called.
func (t Trial) watchMemory(kill func()) (stop func() (killed bool)) {
	if t.freeBytes() == 0 {
		return func() bool { return false }
	}
	var watcher sync.WaitGroup
	var killed bool
	done := make(chan struct{})
	watcher.Go(func() {
		ticker := time.NewTicker(memoryCheckInterval)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			if free := t.freeBytes(); free > 0 && free < minFreeBytes {
				killed = true
				kill()
				return
			}
		}
	})
	return func() bool {
		close(done)
		watcher.Wait()
		return killed
	}
}
