// Package memory implements WebAssembly linear memory ([Linear]) that can be reset to a [Snapshot].
// It does not depend on an engine. Start reading at [Linear.Restore].
//
// A merge changes few pages, so a restore compares pages with the snapshot and copies those that
// differ. On Linux it compares only pages that have been written; see cowRegion. Discarding those
// pages after each merge would be slower, because the next write to each would fault.
package memory

import (
	"bytes"
	"slices"
	"sync/atomic"
)

// pageBytes is the unit of comparison: small enough that a changed byte costs little, large enough
// that comparing runs at full speed.
const pageBytes = 4 << 10

// Snapshot is a copy of a linear memory. Runs of pages that are all zero are not kept. It is immutable, and safe for
// concurrent use. Close it.
type Snapshot struct {
	size  int
	runs  []run  // sorted and non-adjacent; only the last may end within a page
	zeros []byte // a page
	// image is the in-memory file that holds the bytes of runs. It is nil if page tracking is
	// unavailable, in which case those bytes are on the heap.
	image *image
	// broken is set once the image could not be mapped.
	broken atomic.Bool
}

// run is a range of non-zero pages at an address that is a multiple of pageBytes.
type run struct {
	at    int
	bytes []byte
}

// pages is a list of address ranges.
type pages []struct{ at, end int }

// bytes returns the total size of the ranges.
func (p pages) bytes() int {
	n := 0
	for _, r := range p {
		n += r.end - r.at
	}
	return n
}

// nonZeroPages returns the ranges of pages that are not all zero.
func nonZeroPages(memory []byte) pages {
	var out pages
	var zeros [pageBytes]byte
	for at := 0; at < len(memory); at += pageBytes {
		end := min(at+pageBytes, len(memory))
		if bytes.Equal(memory[at:end], zeros[:end-at]) {
			continue
		}
		if last := len(out) - 1; last >= 0 && out[last].end == at {
			out[last].end = end
			continue
		}
		out = append(out, struct{ at, end int }{at, end})
	}
	return out
}

// newSnapshot copies the used ranges of memory. imageBytes is the size of each cowRegion.
func newSnapshot(memory []byte, used pages, imageBytes int) *Snapshot {
	s := &Snapshot{size: len(memory), zeros: make([]byte, pageBytes)}
	for _, r := range used {
		s.runs = append(s.runs, run{r.at, memory[r.at:r.end]})
	}
	if i, err := newImage(s.runs, imageBytes); err == nil {
		s.image = i
	}
	for i, r := range s.runs {
		if s.image == nil {
			s.runs[i].bytes = bytes.Clone(r.bytes)
		} else {
			s.runs[i].bytes = s.image.bytes[r.at:][:len(r.bytes)]
		}
	}
	return s
}

// Size returns the size of the original memory in bytes.
func (s *Snapshot) Size() int { return s.size }

// Bytes returns the number of bytes that the snapshot stores.
func (s *Snapshot) Bytes() int {
	n := 0
	for _, r := range s.runs {
		n += len(r.bytes)
	}
	return n
}

// Close releases the snapshot's kernel resources. It must not be passed to Restore afterwards.
func (s *Snapshot) Close() error {
	i := s.image
	s.image = nil
	if i == nil {
		return nil
	}
	s.runs = nil // they alias the image
	return i.close()
}

// restoreRange resets memory[from:to] to the snapshot and returns the number of pages that differed.
func (s *Snapshot) restoreRange(memory []byte, from, to int) (changed int) {
	i, _ := slices.BinarySearchFunc(s.runs, from, func(r run, from int) int { return r.at + len(r.bytes) - from - 1 })
	for ; from < to; from += pageBytes {
		page := memory[from:min(from+pageBytes, to)]
		for i < len(s.runs) && s.runs[i].at+len(s.runs[i].bytes) <= from {
			i++
		}
		want := s.zeros
		if i < len(s.runs) && s.runs[i].at <= from {
			want = s.runs[i].bytes[from-s.runs[i].at:]
		}
		if n := min(len(want), len(page)); !bytes.Equal(page[:n], want[:n]) {
			copy(page, want)
			changed++
		}
	}
	return changed
}

// restore resets memory, which must have at least Size bytes, to the snapshot and zeroes the rest.
// It writes only pages that differ.
func (s *Snapshot) restore(memory []byte) {
	at := 0
	for _, r := range s.runs {
		zero(memory[at:r.at])
		at = r.at + len(r.bytes)
		restoreRun(memory[r.at:at], r.bytes)
	}
	zero(memory[at:])
}

// write copies the snapshot into memory, which must be all zeros.
func (s *Snapshot) write(memory []byte) {
	for _, r := range s.runs {
		copy(memory[r.at:], r.bytes)
	}
}

func restoreRun(memory, want []byte) {
	for len(want) > 0 {
		n := min(pageBytes, len(want))
		if !bytes.Equal(memory[:n], want[:n]) {
			copy(memory, want[:n])
		}
		memory, want = memory[n:], want[n:]
	}
}

// zero clears memory. It skips pages that are already zero, so that they stay unallocated.
func zero(memory []byte) {
	var zeros [pageBytes]byte
	for len(memory) > 0 {
		n := min(pageBytes, len(memory))
		if !bytes.Equal(memory[:n], zeros[:n]) {
			clear(memory[:n])
		}
		memory = memory[n:]
	}
}
