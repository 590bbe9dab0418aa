package memory

// wasmPageBytes is the unit in which memories grow.
const wasmPageBytes = 64 << 10

// MaxSpareBytes is the memory beyond its initial size that a Linear keeps for future growth.
const MaxSpareBytes = 4 << 20

// Linear is the linear memory of one instance and implements wazero's LinearMemory. It is not safe
// for concurrent use, and the caller must Free it.
//
// It is backed by one of the following:
//   - An anonymous mapping of the maximum size. It grows without copying, uses only the pages
//     written, and is freed immediately instead of waiting for the garbage collector.
//   - After the first Restore, the same mapping with a cowRegion at its start. Each Restore
//     discards the pages beyond that region.
//   - The Go heap, if mmap is unavailable. Growing then copies the memory.
//
// The engine cannot shrink a memory, but it adopts any slice that Reallocate returns. resize
// therefore asks it to grow by one page and returns a shorter slice.
type Linear struct {
	// buf is the backing storage. It is zero beyond high.
	buf []byte
	// mapped is true if buf is a mapping of maxBytes. Pages beyond touched are not allocated.
	mapped  bool
	touched uint64
	// cow covers the start of buf. It is nil before the first Restore or without page tracking.
	cow *cowRegion
	// onHeap is set once mmap has failed, and untracked once page tracking has failed. Neither is
	// retried.
	onHeap, untracked bool
	// high is the largest size that the engine had since the last Restore.
	high uint64
	// maxBytes is the memory limit of the module.
	maxBytes uint64
	// While resizing is set, Reallocate returns resizeTo bytes instead of the requested size.
	resizeTo uint64
	resizing bool
}

// Engine is the WebAssembly engine's view of a Linear. wazero's api.Memory implements it.
type Engine interface {
	// Size returns the current size of the memory in bytes.
	Size() uint32
	// Grow adds 64 KiB pages to the memory. The engine does so by calling Linear.Reallocate.
	Grow(pages uint32) (previous uint32, ok bool)
}

// NewLinear returns a memory that can grow to maxBytes.
func NewLinear(maxBytes uint64) *Linear { return &Linear{maxBytes: maxBytes} }

// Reallocate resizes the memory for the engine. It returns nil if size exceeds the limit.
func (l *Linear) Reallocate(size uint64) []byte {
	if l.resizing {
		size = l.resizeTo
	}
	if size > l.maxBytes {
		return nil
	}
	if size > uint64(len(l.buf)) {
		l.enlarge(size)
	}
	l.touched = max(l.touched, size)
	l.high = max(l.high, size)
	return l.buf[:size:size]
}

// enlarge grows buf to at least size bytes.
func (l *Linear) enlarge(size uint64) {
	if !l.onHeap {
		l.buf = reserve(l.maxBytes)
		l.mapped = l.buf != nil
		l.onHeap = !l.mapped
	}
	if l.onHeap {
		// Grow by half to amortize the copying.
		grown := make([]byte, max(size, min(l.maxBytes, uint64(len(l.buf))/2*3)))
		copy(grown, l.buf)
		l.buf = grown
	}
}

// Free releases the memory and invalidates the slices that Reallocate returned.
func (l *Linear) Free() {
	if l.cow != nil {
		_ = l.cow.free() // fails only if already closed
	}
	if l.mapped {
		release(l.buf)
	}
	l.buf, l.cow, l.mapped = nil, nil, false
}

// Bytes returns the amount of memory held.
func (l *Linear) Bytes() int {
	switch {
	case l.cow != nil:
		return l.cow.held() + max(int(l.high)-len(l.cow.bytes), 0)
	case l.mapped:
		return int(l.touched)
	}
	return len(l.buf)
}

// Take returns a snapshot of the memory, or nil if its non-zero pages exceed maxBytes. The caller
// must close the Snapshot.
func (l *Linear) Take(e Engine, maxBytes int) *Snapshot {
	b := l.buf[:e.Size()]
	used := nonZeroPages(b)
	if used.bytes() > maxBytes {
		return nil
	}
	return newSnapshot(b, used, int(min(l.maxBytes, uint64(len(b))+MaxSpareBytes)))
}

// Restore resets the memory's size and contents to s and reports whether it succeeded. It fails,
// for example, if the memory has grown to its declared maximum. The caller must then free it. All
// calls must pass the same snapshot.
func (l *Linear) Restore(e Engine, s *Snapshot) bool {
	if l.mapped && l.cow == nil && !l.untracked {
		if !l.firstRestore(s) {
			return false
		}
	} else if !l.clean(e, s) {
		return false
	}
	if !l.resize(e, uint32(s.size)) {
		return false
	}
	l.high = uint64(s.size)
	return true
}

// firstRestore resets a mapping to s, and sets up page tracking if possible.
func (l *Linear) firstRestore(s *Snapshot) bool {
	h, err := newCOWRegion(s, l.buf)
	if err != nil {
		// The failed mmap may have unmapped the address range, which other code may since have reused.
		// Forget the mapping, so that Free does not unmap it.
		l.buf, l.mapped = nil, false
		return false
	}
	from := 0
	l.cow = h
	if h != nil {
		from = len(h.bytes)
	} else {
		l.untracked = true
	}
	if !l.discard(from) {
		return false
	}
	if h == nil {
		s.write(l.buf)
		l.touched = max(l.touched, uint64(s.size))
	}
	return true
}

// clean resets the memory's contents to s.
func (l *Linear) clean(e Engine, s *Snapshot) bool {
	if h := l.cow; h != nil {
		return h.restore(min(int(l.high), len(h.bytes))) == nil && l.discard(len(h.bytes))
	}
	switch {
	case e.Size() <= uint32(s.size) || l.Bytes() <= s.size+MaxSpareBytes:
	case !l.mapped:
		l.buf, l.high = make([]byte, s.size), 0
	case !l.discard(s.size):
		return false
	}
	if len(l.buf) < s.size {
		l.enlarge(uint64(s.size))
	}
	s.restore(l.buf[:max(int(l.high), s.size)])
	return true
}

// discard frees and thereby zeroes the pages of the mapping from the given offset.
func (l *Linear) discard(from int) bool {
	if int(l.touched) > from {
		if discard(l.buf[from:l.touched]) != nil {
			return false
		}
		l.touched = uint64(from)
	}
	l.high = min(l.high, uint64(from))
	return true
}

// resize makes the engine's memory the first size bytes of buf.
func (l *Linear) resize(e Engine, size uint32) bool {
	if e.Size() == size {
		return true
	}
	l.resizing, l.resizeTo = true, uint64(size)
	_, ok := e.Grow(1)
	l.resizing = false
	return ok && e.Size() == size
}
