package store

import (
	"sync/atomic"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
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

// decodedRecord is a record that is costly to decode. It is filled by the write or on first use, unless its
// past cannot stay encoded: the values of a decoded past take many times the memory of the record.
type decodedRecord struct {
	// parts estimates the memory of rec; see partsOf.
	parts int
	rec   atomic.Pointer[Record]
	// ahead is set by the write, before the entry is cached.
	ahead *loggedAhead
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
	if o.HasPast() {
		n += len(o.Context) + causal.EncodedPastBytes/cachePartBytes
	}
	return n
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
	if r := c.decoded.get(); r != nil {
		return *r, nil
	}
	r, _, err := record.DecodeChecked(c.raw)
	if err == nil {
		c.decoded.set(r)
	}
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
	c.decoded.set(r)
	return r, nil
}

// get returns the record, or nil if d is nil or not filled.
func (d *decodedRecord) get() *Record {
	if d == nil {
		return nil
	}
	return d.rec.Load()
}

func (d *decodedRecord) loggedAhead() *loggedAhead {
	if d == nil {
		return nil
	}
	return d.ahead
}

func (d *decodedRecord) set(r Record) {
	if d != nil && len(r.Object.Past) == 0 {
		d.rec.Store(new(r))
	}
}
