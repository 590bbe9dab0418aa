package concurrent

import "sync"

// DiskMutex is a mutex that may be held while the disk syncs. The zero value is unlocked.
//
// Virtual time stops while a goroutine waits for a sync.Mutex, so a simulated slow disk would never finish.
// It goes on while one waits for a sync.Cond.
type DiskMutex struct {
	mu       sync.Mutex
	unlocked sync.Cond
	isHeld   bool
}

// Lock waits until the mutex is free, and takes it.
func (m *DiskMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unlocked.L == nil {
		m.unlocked.L = &m.mu
	}
	for m.isHeld {
		m.unlocked.Wait()
	}
	m.isHeld = true
}

// Unlock frees the mutex.
func (m *DiskMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isHeld = false
	m.unlocked.Signal()
}
