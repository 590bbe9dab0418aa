package recordcache

import (
	"sync/atomic"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// Entry is a stored record on its way into or out of the cache. It is passed by value.
type Entry struct {
	// Raw is nil if there is no record.
	Raw []byte
	// Hash is that of the object. It is zero until Raw has been verified, and never zero in the cache.
	Hash causal.Hash
	// Decoded is nil for a small object, which is decoded for each use. Decoded, it would take about
	// 400 bytes and a dozen pointers more.
	Decoded *Decoded
}

// Decoded is a record that is costly to decode. It is filled by the write or on first use, unless its
// past cannot stay encoded: the values of a decoded past take many times the memory of the record.
type Decoded struct {
	// parts estimates the memory of rec; see PartsOf.
	parts int
	rec   atomic.Pointer[record.Record]
	// Ahead is set by the write, before the entry is cached.
	Ahead *LoggedAhead
}

const (
	// cachePartBytes is the approximate size of a decoded dot range, actor or version.
	cachePartBytes = 64
	// decodedRecordParts is the memory of a Decoded with one version, in units of cachePartBytes.
	decodedRecordParts = 6
	// maxSmallParts is the size up to which an object counts as small: a few actors and siblings.
	maxSmallParts = 16
)

// PartsOf estimates the memory of a decoded object, in units of cachePartBytes.
func PartsOf(o causal.Object) int {
	n := len(o.Context)
	for i := range o.Versions {
		n += 1 + len(o.Versions[i].Label) + len(o.Versions[i].Live) + len(o.Versions[i].Operations)
	}
	if o.HasPast() {
		n += len(o.Context) + causal.EncodedPastBytes/cachePartBytes
	}
	return n
}

// NewEntry returns the entry for a verified record whose object has the given hash and parts.
func NewEntry(raw []byte, hash causal.Hash, parts int) Entry {
	c := Entry{Raw: raw, Hash: hash}
	if parts > maxSmallParts {
		c.Decoded = &Decoded{parts: parts}
	}
	return c
}

func (d *Decoded) size() int {
	if d == nil {
		return 0
	}
	return cachePartBytes * (decodedRecordParts + d.parts)
}

// Decode returns the record. If c has not been verified yet, it does so, and c may then be cached.
func (c *Entry) Decode(key []byte) (record.Record, error) {
	if c.Hash == (causal.Hash{}) {
		return c.verify(key)
	}
	if r := c.Decoded.Get(); r != nil {
		return *r, nil
	}
	r, _, err := record.DecodeChecked(c.Raw)
	if err == nil {
		c.Decoded.Set(r)
	}
	return r, err
}

func (c *Entry) verify(key []byte) (record.Record, error) {
	if err := record.Check(key, c.Raw); err != nil {
		return record.Record{}, err
	}
	r, object, err := record.DecodeChecked(c.Raw)
	if err != nil {
		return record.Record{}, err
	}
	*c = NewEntry(c.Raw, causal.HashOf(object), PartsOf(r.Object))
	c.Decoded.Set(r)
	return r, nil
}

// Get returns the record, or nil if d is nil or not filled.
func (d *Decoded) Get() *record.Record {
	if d == nil {
		return nil
	}
	return d.rec.Load()
}

// LoggedAhead returns d.Ahead, or nil if d is nil.
func (d *Decoded) LoggedAhead() *LoggedAhead {
	if d == nil {
		return nil
	}
	return d.Ahead
}

// Set fills d, unless d is nil or r has a decoded past.
func (d *Decoded) Set(r record.Record) {
	if d != nil && len(r.Object.Past) == 0 {
		d.rec.Store(new(r))
	}
}

// LoggedAhead describes the past versions of a replica that are in the version log already. It is immutable, and nil
// stands for a replica that has logged nothing since it was cached.
type LoggedAhead struct {
	Dots causal.Dots
	// Position is a place in the keyspace's age index that is not after the record of any of the dots.
	Position uint64
	// Erasures counts the erasures from the log that may have hit the dots before they were logged.
	Erasures uint64
	// Total is the number of versions that the replica has logged since it was cached.
	Total int
}

// LoggedDots returns a.Dots, or nil if a is nil.
func (a *LoggedAhead) LoggedDots() causal.Dots {
	if a == nil {
		return nil
	}
	return a.Dots
}
