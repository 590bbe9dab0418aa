package concurrent

import "sync"

// Group is like sync.WaitGroup, but refuses new work once it is closed. Its owner can therefore call
// Close and Wait while other goroutines still try to start work. The zero value is an open group.
type Group struct {
	wg sync.WaitGroup
	// Nothing is added to wg once closed is set.
	mu struct {
		sync.Mutex
		closed bool
	}
}

// Go runs f in a new goroutine. If the group is closed, it returns false instead.
func (g *Group) Go(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return false
	}
	g.wg.Go(f)
	return true
}

// Add counts work that needs no goroutine of its own, unless the group is closed. If it returns true,
// the caller must call Done.
func (g *Group) Add() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return false
	}
	g.wg.Add(1)
	return true
}

// Done ends the work of one successful Add.
func (g *Group) Done() { g.wg.Done() }

// Close makes Go and Add fail from now on. It does not wait, and reports whether the group was open.
func (g *Group) Close() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	wasOpen := !g.mu.closed
	g.mu.closed = true
	return wasOpen
}

// Wait blocks until all work has ended. Call Close first.
func (g *Group) Wait() { g.wg.Wait() }
