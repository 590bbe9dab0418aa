package concurrent

import "sync/atomic"

// maxIdleWorkers limits the goroutines that wait for a function.
const maxIdleWorkers = 256

// Workers runs functions on goroutines that have run others before. A new goroutine would have to grow its stack,
// which costs as much as a small request.
type Workers struct {
	group *Group
	stop  <-chan struct{}
	// jobs passes a function to an idle worker. idle counts those.
	jobs chan func()
	idle atomic.Int64
}

// NewWorkers returns workers that belong to group. Idle ones end when stop is closed.
func NewWorkers(group *Group, stop <-chan struct{}) *Workers {
	return &Workers{group: group, stop: stop, jobs: make(chan func())}
}

// Go runs f on an idle worker, or on a new one. It returns false if it needs a new one, and the group is closed.
func (w *Workers) Go(f func()) bool {
	select {
	case w.jobs <- f:
		return true
	default:
	}
	return w.group.Go(func() {
		for job := f; job != nil; job = w.next() {
			job()
		}
	})
}

// next waits for a function. It returns nil if the worker should end.
func (w *Workers) next() func() {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > maxIdleWorkers {
		return nil
	}
	select {
	case f := <-w.jobs:
		return f
	case <-w.stop:
		return nil
	}
}
