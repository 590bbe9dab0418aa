package diskwatch

import (
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

// refreshTimeout is how long LastKnown waits for figures while the disk is slow.
const refreshTimeout = 100 * time.Millisecond

// LastKnown keeps a report from waiting for a disk that hangs. Some figures are read from tables, and others need
// a lock whose holder may be waiting for the disk. The zero value is ready to use, and is safe for concurrent use.
type LastKnown[T any] struct {
	last    atomic.Pointer[T]
	refresh singleflight.Group
}

// Get returns the result of read. If the disk is slow and read does not return promptly, Get returns its previous
// result, or the zero value. Callers share the result, and must not change it.
func (k *LastKnown[T]) Get(isDiskSlow bool, read func() T) T {
	if !isDiskSlow {
		figures := read()
		k.last.Store(&figures)
		return figures
	}
	timeout := time.NewTimer(refreshTimeout)
	defer timeout.Stop()
	select {
	case <-k.refresh.DoChan("", func() (any, error) { return k.Get(false, read), nil }):
	case <-timeout.C:
	}
	if last := k.last.Load(); last != nil {
		return *last
	}
	var unknown T
	return unknown
}
