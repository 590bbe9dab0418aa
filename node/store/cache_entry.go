package store

import (
	"sync"

	"dynamo/node/causal"
	"dynamo/node/record"
)

// cacheEntry is a stored record on its way into or out of the cache. It is passed by value.
type cacheEntry struct {
	// raw is nil if there is no record.
	raw []byte
	// hash is that of the object. It is zero until raw has been verified, and never zero in the cache.
	hash causal.Hash
	// decoded is nil for a small object, which is decoded for each use. Decoded, it would take about
	// 400 bytes and a dozen pointers more.
	decoded *decodedRecord
}

// decodedRecord is a record that is costly to decode. It is filled on first use.
type decodedRecord struct {
	// parts estimates the memory of rec; see partsOf.
	parts int
	once  sync.Once
	rec   Record
	err   error
}

const (
	// cachePartBytes is the approximate size of a decoded dot range, actor or version.
	cachePartBytes = 64
	// decodedRecordParts is the memory of a decodedRecord with one version, in units of cachePartBytes.
	decodedRecordParts = 6
	// maxSmallParts is the size up to which an object counts as small: a few actors and siblings.
	maxSmallParts = 16
)

// partsOf estimates the memory of a decoded object, in units of cachePartBytes.
func partsOf(o causal.Object) int {
	n := len(o.Context)
	for i := range o.Versions {
		n += 1 + len(o.Versions[i].Label) + len(o.Versions[i].Live) + len(o.Versions[i].Operations)
	}
	return n + o.PastMemoryBytes()/cachePartBytes
}

// newCacheEntry returns the entry for a verified record whose object has the given hash and parts.
func newCacheEntry(raw []byte, hash causal.Hash, parts int) cacheEntry {
	c := cacheEntry{raw: raw, hash: hash}
	if parts > maxSmallParts {
		c.decoded = &decodedRecord{parts: parts}
	}
	return c
}

func (d *decodedRecord) size() int {
	if d == nil {
		return 0
	}
	return cachePartBytes * (decodedRecordParts + d.parts)
}

// decode returns the record. If c has not been verified yet, it does so, and c may then be cached.
func (c *cacheEntry) decode(key []byte) (Record, error) {
	if c.hash == (causal.Hash{}) {
		return c.verify(key)
	}
	if d := c.decoded; d != nil {
		d.once.Do(func() { d.rec, _, d.err = record.DecodeChecked(c.raw) })
		return d.rec, d.err
	}
	r, _, err := record.DecodeChecked(c.raw)
	return r, err
}

func (c *cacheEntry) verify(key []byte) (Record, error) {
	if err := record.Check(key, c.raw); err != nil {
		return Record{}, err
	}
	r, object, err := record.DecodeChecked(c.raw)
	if err != nil {
		return Record{}, err
	}
	*c = newCacheEntry(c.raw, causal.HashOf(object), partsOf(r.Object))
	c.setDecoded(r)
	return r, nil
}

// setDecoded spares a new entry from decoding its record, unless r is zero.
func (c *cacheEntry) setDecoded(r Record) {
	if d := c.decoded; d != nil && !r.Object.IsZero() {
		d.once.Do(func() { d.rec = r })
	}
}
