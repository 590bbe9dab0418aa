package store

import (
	"encoding/binary"
	"sync/atomic"
)

// receiptFilter is a Bloom filter over the database keys of one period's receipts. Nearly every lookup is
// for a first attempt, and the filter saves it a search of all memtables and levels. The nil filter
// excludes nothing. It is safe for concurrent use.
type receiptFilter []atomic.Uint64

// receiptFilterWords gives a filter 2 MiB. It then passes about 1 % of the absent keys with 1.5 million
// receipts, and a quarter with 5 million.
const receiptFilterWords = 1 << 18

func (f receiptFilter) add(key []byte) {
	if f != nil {
		word, bits := f.locate(key)
		word.Or(bits)
	}
}

func (f receiptFilter) excludes(key []byte) bool {
	if f == nil {
		return false
	}
	word, bits := f.locate(key)
	return word.Load()&bits != bits
}

// locate returns four bits for a key, which ends in a hash. They are in one word, so that a lookup has one
// cache miss.
func (f receiptFilter) locate(key []byte) (word *atomic.Uint64, bits uint64) {
	hash := binary.BigEndian.Uint64(key[len(key)-receiptHashBytes:])
	for range 4 {
		bits |= 1 << (hash % 64)
		hash /= 64
	}
	return &f[hash%uint64(len(f))], bits
}
