package bulk

import (
	"fmt"
	"hash/maphash"
)

// seenKeys remembers the first record of each key in a file. It keeps hashes, so that its size does not depend on
// that of the keys and values.
type seenKeys struct {
	seeds [2]maphash.Seed
	first map[[2]uint64]seenRecord
}

type seenRecord struct {
	hash uint64
	line int
}

func newSeenKeys() *seenKeys {
	return &seenKeys{[2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, make(map[[2]uint64]seenRecord)}
}

// add returns the line of an earlier record with the key of r, or 0, and whether that record is the same.
func (s *seenKeys) add(r Record) (line int, isSame bool) {
	key, hash := [2]uint64{maphash.String(s.seeds[0], r.Key), maphash.String(s.seeds[1], r.Key)}, s.hash(r)
	earlier, found := s.first[key]
	if !found {
		s.first[key] = seenRecord{hash, r.Line}
	}
	return earlier.line, found && earlier.hash == hash
}

func (s *seenKeys) hash(r Record) (sum uint64) {
	seed := s.seeds[0]
	if r.stamp != (stamp{}) {
		sum = maphash.Comparable(seed, r.stamp)
	}
	for _, v := range r.Values {
		parts := [6]uint64{sum, maphash.Bytes(seed, v.Bytes), maphash.String(seed, v.ContentType), maphash.Bytes(seed, v.TTL), uint64(v.Expires.UnixMilli())}
		if len(v.Meta) > 0 {
			parts[5] = maphash.String(seed, fmt.Sprintf("%q", v.Meta))
		}
		sum = maphash.Comparable(seed, parts)
	}
	return sum
}
