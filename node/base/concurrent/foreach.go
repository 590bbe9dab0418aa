// Package concurrent has the small tools with which the packages of a node coordinate goroutines:
// a parallel loop, a wake-up [Signal], and a [Group] that can be closed.
package concurrent

import (
	"sync"
	"sync/atomic"
)

// ForEach calls f for 0 to n-1, with at most limit calls at a time, and waits for them. The calling
// goroutine makes some of the calls, so a single call starts no goroutine.
func ForEach(n, limit int, f func(i int)) {
	var taken atomic.Int64
	work := func() {
		for {
			i := int(taken.Add(1)) - 1
			if i >= n {
				return
			}
			f(i)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for range min(n, limit) - 1 {
		wg.Go(work)
	}
	work()
}

// TryEach calls f for each item, with at most limit calls at a time, and waits for them. After the
// first error it starts no more calls, and returns that error.
func TryEach[T any](items []T, limit int, f func(T) error) error {
	var first atomic.Pointer[error]
	ForEach(len(items), limit, func(i int) {
		if first.Load() != nil {
			return
		}
		if err := f(items[i]); err != nil {
			first.CompareAndSwap(nil, &err)
		}
	})
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}
