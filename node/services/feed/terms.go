package feed

import (
	"slices"
	"sync"

	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/changelog"
)

// A term is the hash of a watched key or prefix. Nodes exchange terms, so their form must not change:
//
//	key    := 1 bit 0  23 bits partition  40 bits hash
//	prefix := 1 bit 1  23 bits length     40 bits hash
//
// Two keys or prefixes with the same term count as one. That costs needless replies, but loses no change, because both
// go to the same members.
const (
	termHashBits = 40
	prefixBit    = 1 << 63
)

func keyTerm(p ring.Partition, key []byte) uint64 { return newTerm(int(p), fnvOffset.add(key)) }

func prefixTerm(prefix []byte) uint64 { return prefixBit | newTerm(len(prefix), fnvOffset.add(prefix)) }

func newTerm(number int, h fnv) uint64 {
	return uint64(number)<<termHashBits | uint64(h^h>>termHashBits)&(1<<termHashBits-1)
}

// splitTerm returns the length of a prefix, or the partition of a key.
func splitTerm(term uint64) (number int, isPrefix bool) {
	return int(term &^ prefixBit >> termHashBits), term&prefixBit != 0
}

// fnv is the state of the hash FNV-1a. One pass over a key gives the hashes of all its prefixes.
type fnv uint64

const fnvOffset fnv = 14695981039346656037

func (h fnv) add(b []byte) fnv {
	for _, c := range b {
		h = (h ^ fnv(c)) * 1099511628211
	}
	return h
}

// partitionSet has the form of wire.PollFilter.Partitions.
type partitionSet []byte

func (s partitionSet) has(p int) bool { return p/8 < len(s) && s[p/8]&(1<<(p%8)) != 0 }

// with adds a partition. Like append, it may change s.
func (s partitionSet) with(p int) partitionSet {
	for len(s) <= p/8 {
		s = append(s, 0)
	}
	s[p/8] |= 1 << (p % 8)
	return s
}

func (s partitionSet) hasAny(other partitionSet) bool {
	for i := range min(len(s), len(other)) {
		if s[i]&other[i] != 0 {
			return true
		}
	}
	return false
}

func (s partitionSet) hasAll(other partitionSet) bool {
	for i, bits := range other {
		if bits != 0 && (i >= len(s) || bits&^s[i] != 0) {
			return false
		}
	}
	return true
}

// needs reports whether a filter for these partitions must have the term.
func (s partitionSet) needs(term uint64) bool {
	partition, isPrefix := splitTerm(term)
	return isPrefix || s.has(partition)
}

// termFilter is the filter that a member stores for a hub. It is safe for concurrent use.
type termFilter struct {
	partitions partitionSet
	mu         struct {
		sync.Mutex
		// terms has the sequence number of each term's latest addition.
		terms map[uint64]uint64
		// peak is for shrunk.
		peak int
		// lengths is sorted, and has those of all prefixes that were ever added.
		lengths []int
	}
}

func newTermFilter(partitions partitionSet) *termFilter {
	f := &termFilter{partitions: slices.Clone(partitions)}
	f.mu.terms = make(map[uint64]uint64)
	return f
}

// update applies the lists of a poll, and returns the number of terms.
func (f *termFilter) update(m *wire.PollFilter) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, term := range m.Removed {
		// A later addition may have overtaken this removal.
		if f.mu.terms[term] < m.Sequence {
			delete(f.mu.terms, term)
		}
	}
	for _, term := range m.Added {
		f.mu.terms[term] = max(f.mu.terms[term], m.Sequence)
		if length, isPrefix := splitTerm(term); isPrefix {
			if i, found := slices.BinarySearch(f.mu.lengths, length); !found {
				f.mu.lengths = slices.Insert(f.mu.lengths, i, length)
			}
		}
	}
	f.mu.terms = shrunk(f.mu.terms, &f.mu.peak)
	return len(f.mu.terms)
}

// matches reports whether the hub may be watching the key of a change.
func (f *termFilter) matches(c changelog.Change) bool {
	if !f.partitions.has(int(c.Partition)) {
		return true // the hub does not know yet that this member has the partition
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	h, hashed := fnvOffset, 0
	for _, length := range f.mu.lengths {
		if length > len(c.Key) {
			break
		}
		h, hashed = h.add(c.Key[hashed:length]), length
		if _, found := f.mu.terms[prefixBit|newTerm(length, h)]; found {
			return true
		}
	}
	_, found := f.mu.terms[newTerm(int(c.Partition), h.add(c.Key[hashed:]))]
	return found
}
