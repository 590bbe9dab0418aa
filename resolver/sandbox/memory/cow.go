package memory

import "errors"

// cowRegion is a private, copy-on-write mapping of a snapshot's image. The kernel reports which
// pages have been copied, so a restore can skip pages that were never written. Copied pages are
// kept and overwritten, because a page fault costs as much as comparing dozens of pages. After the
// first few merges there are no more faults.
type cowRegion struct {
	bytes     []byte
	snapshot  *Snapshot
	pagemap   *pagemap
	copies    int // copied pages found by the last restore
	scanned   int // bytes scanned by the last restore
	maxUsed   int // maximum bytes in use since the last discard
	unchanged int // total copied pages found unchanged since the last discard
}

// maxUnchanged decides when a cowRegion discards its copied pages: once restores have found each of
// them unchanged this many times on average. Otherwise, every later restore would have to compare
// all pages that one large merge had written.
const maxUnchanged = 256

var errNoPageTracking = errors.New("the kernel does not report which pages were written")

// newCOWRegion maps the snapshot over the start of mapping. It returns nil if page tracking is
// unavailable. After an error, the state of mapping is undefined.
func newCOWRegion(s *Snapshot, mapping []byte) (*cowRegion, error) {
	if s.image == nil || s.broken.Load() {
		return nil, nil
	}
	m, err := openPagemap()
	if err != nil {
		return nil, nil // possibly out of file descriptors; the next instance tries again
	}
	b := mapping[:len(s.image.bytes):len(s.image.bytes)]
	if err := s.image.mapOver(b); err != nil {
		s.broken.Store(true)
		return nil, errors.Join(err, m.close())
	}
	return &cowRegion{bytes: b, snapshot: s, pagemap: m}, nil
}

// free closes the pagemap. The mapping belongs to the caller.
func (r *cowRegion) free() error { return r.pagemap.close() }

// restore resets the region to the snapshot. It examines only r.bytes[:used], because the module
// could not access the rest.
func (r *cowRegion) restore(used int) error {
	copies, changed := 0, 0
	err := r.pagemap.written(r.bytes[:used], func(from, to int) {
		copies += (to - from) / pageBytes
		changed += r.snapshot.restoreRange(r.bytes, from, to)
	})
	if err != nil {
		return err
	}
	r.copies, r.scanned, r.maxUsed = copies, used, max(r.maxUsed, used)
	r.unchanged += copies - changed
	if r.unchanged > maxUnchanged*copies {
		r.copies, r.scanned, r.maxUsed, r.unchanged = 0, 0, 0, 0
		return discard(r.bytes)
	}
	return nil
}

// held returns an upper bound on the region's private memory.
func (r *cowRegion) held() int { return r.copies*pageBytes + r.maxUsed - r.scanned }
