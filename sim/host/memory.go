package host

import (
	"sync"

	"github.com/tetratelabs/wazero/experimental"
)

// memoryPool reuses linear memories across runs. Growing a memory by copying, or having it garbage
// collected and mapped again, costs more than many runs do.
type memoryPool struct {
	// mu guards free, the unused memories. They are zeroed.
	mu struct {
		sync.Mutex
		free [][]byte
	}
}

// Allocate implements experimental.MemoryAllocator.
func (m *memoryPool) Allocate(_, _ uint64) experimental.LinearMemory {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &pooledMemory{pool: m}
	if last := len(m.mu.free) - 1; last >= 0 {
		l.bytes, m.mu.free = m.mu.free[last], m.mu.free[:last]
	}
	return l
}

// pooledMemory is the linear memory of one run.
type pooledMemory struct {
	pool  *memoryPool
	bytes []byte
}

// minMemoryBytes is the initial capacity of a memory.
const minMemoryBytes = 256 << 20

// Reallocate implements experimental.LinearMemory.
func (l *pooledMemory) Reallocate(size uint64) []byte {
	if room := uint64(cap(l.bytes)); size > room {
		larger := make([]byte, len(l.bytes), max(size, 2*room, minMemoryBytes)) // untouched pages use no physical memory
		copy(larger, l.bytes)
		l.bytes = larger
	}
	l.bytes = l.bytes[:size]
	return l.bytes
}

// Free implements experimental.LinearMemory.
func (l *pooledMemory) Free() {
	clear(l.bytes)
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.pool.mu.free = append(l.pool.mu.free, l.bytes[:0])
}
